package roamcast.wire

import java.io.File
import java.lang.reflect.Modifier
import java.lang.reflect.ParameterizedType
import java.lang.reflect.Type

internal val VECTORS = File("../../tests/vectors")

internal fun hex(text: String): ByteArray = text.filterNot { it.isWhitespace() }.hexToByteArray()

/** A frame of tests/vectors, with the values that its .txt file gives in Python's notation. */
internal class GoldenVector(val name: String) {
    val bytes = hex(VECTORS.resolve("$name.hex").readText())
    val kind = bytes[if (bytes[1].toInt() == 24) 2 else 1].toInt()

    /** Builds the frame from the names and values in the .txt file, without the codec. */
    fun frame(): Any {
        val lines = VECTORS.resolve("$name.txt").readLines()
        val used = lines.filter { it.startsWith("  ") && it.substringBefore('=').trim() !in FOR_SENDING_PACKS }
        val fields = used.joinToString(prefix = "Frame(", postfix = ")")
        return construct(Class.forName("roamcast.wire." + lines[0].substringBefore(',')), PythonReader(fields).read())
    }

    companion object {
        private val FOR_SENDING_PACKS = setOf("count", "pack_limits")

        /** Packs and runs, the kinds 96 and 97, are optional, and this agent sends none. */
        val UP_KINDS = (1..6) + listOf(21, 24, 26, 27, 90, 91, 98)
        val DOWN_KINDS = (8..18) + listOf(20, 22, 25, 28, 29, 92, 93, 94, 95, 99)
        private val FILES = VECTORS.walk().filter { it.extension == "hex" }.sorted().toList()
        val ALL = FILES.map { GoldenVector(it.nameWithoutExtension) }
        val UP = ALL.filter { it.kind in UP_KINDS && !it.name.endsWith("-pack") }
        val DOWN = ALL.filter { it.kind in DOWN_KINDS }
    }
}

private fun convert(value: Any?, type: Type): Any? = when {
    value == null -> null

    type is ParameterizedType && value is List<*> -> when (type.rawType) {
        Pair::class.java -> value.zip(type.actualTypeArguments, ::convert).let { it[0] to it[1] }
        else -> value.map { convert(it, type.actualTypeArguments.single()) }
    }

    type == Int::class.java -> (value as Long).toInt()

    type == String::class.java && value is ByteArray -> value.decodeToString()

    type is Class<*> && (value is List<*> || value is Map<*, *>) -> construct(type, value)

    else -> value
}

private fun construct(type: Class<*>, value: Any?): Any {
    val fields = type.declaredFields.filterNot { Modifier.isStatic(it.modifiers) }
    if (fields.isEmpty()) return type.getField("INSTANCE").get(null)
    val names = fields.map { it.name.lowercase() }
    val given = if (value is List<*>) names.zip(value).toMap() else fieldsOf(value as Map<*, *>)
    check(given.keys == names.toSet()) { "$type has $names, but the vector has ${given.keys}" }
    val arguments = fields.map { convert(given[it.name.lowercase()], it.genericType) }
    return type.getConstructor(*fields.map { it.type }.toTypedArray()).newInstance(*arguments.toTypedArray())
}

/** Python's frames have their properties within the body. */
private fun fieldsOf(record: Map<*, *>): Map<String, Any?> {
    val fields = record.mapKeys { it.key.toString().replace("_", "") }
    return when (val body = fields["body"]) {
        is Map<*, *> -> fields + mapOf("body" to body["body"], "properties" to body - "body")
        is ByteArray -> fields + ("properties" to null)
        else -> fields
    }
}

/** Reads tuples as lists, and dictionaries and records as maps. */
private class PythonReader(text: String) {
    private val tokens = TOKEN.findAll(text).mapTo(ArrayDeque()) { it.value }

    fun read(): Any? {
        val token = tokens.removeFirst()
        return when {
            token == "(" -> readToClose()
            token.last() in "({" -> readToClose().chunked(2).associate { it[0] to it[1] }
            token.last() in "'\"" -> if (token[0] == 'b') latin1(unquote(token.drop(1))) else unquote(token)
            token.last() == '=' -> token.trimEnd(' ', '=')
            token[0] == '<' -> Kind.valueOf(token.substringAfter('.').substringBefore(':'))
            token in CONSTANTS -> CONSTANTS[token]
            else -> token.toBigInteger().toLong()
        }
    }

    private fun readToClose() = buildList {
        while (tokens.first() != ")" && tokens.first() != "}") add(read())
        tokens.removeFirst()
    }

    private fun unquote(token: String) = ESCAPE.replace(token.drop(1).dropLast(1)) {
        val code = it.groupValues[1]
        if (code.length > 1) Char(code.drop(1).toInt(16)).toString() else ESCAPED[code] ?: code
    }

    companion object {
        val TOKEN = Regex("""b?'(?:\\.|[^'\\])*'|b?"(?:\\.|[^"\\])*"|<Kind[^>]*>|\w+ ?[=(]|-?\w+|[(){}]""")
        val ESCAPE = Regex("""\\(x..|.)""")
        val ESCAPED = mapOf("n" to "\n", "r" to "\r", "t" to "\t")
        val CONSTANTS = mapOf("None" to null, "True" to true, "False" to false)
    }
}
