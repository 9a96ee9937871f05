package roamcast.wire

/** Bytes that do not follow their format. The connection or the state that they came from cannot be used. */
internal open class DecodeError(override val message: String) : Exception(message)
