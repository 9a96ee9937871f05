package roamcast.core

/** Removes the leading elements that are due. Each is passed to [action] before the next is tested. */
internal inline fun <T> ArrayDeque<T>.removeWhile(isDue: (T) -> Boolean, action: (T) -> Unit) {
    while (isNotEmpty() && isDue(first())) action(removeFirst())
}

/** Removes the first matching element and all after it, and returns them. */
internal inline fun <T> ArrayDeque<T>.removeFrom(matches: (T) -> Boolean): List<T> {
    val removed = dropWhile { !matches(it) }
    repeat(removed.size) { removeLast() }
    return removed
}
