package roamcast.agent

import net.peanuuutz.tomlkt.Toml
import net.peanuuutz.tomlkt.TomlArray
import net.peanuuutz.tomlkt.TomlElement
import net.peanuuutz.tomlkt.TomlLiteral
import net.peanuuutz.tomlkt.TomlTable
import roamcast.wire.SLOT_MAX
import roamcast.wire.decodeKey
import roamcast.wire.tcpAddressOf

internal fun unusable(reason: String): Nothing = throw BadCredentialException("the credential cannot be used: $reason")

/** A TOML table of a credential. Its accessors throw [BadCredentialException], which names a field but no value. */
internal class CredentialTable private constructor(private val values: TomlTable, private val place: String = "") {
    operator fun contains(field: String): Boolean = field in values

    fun wrong(field: String, wanted: String): Nothing = unusable("$field$place must be $wanted")

    fun name(field: String): String = text(
        field,
        "a name of at most 64 letters, digits, '.', '_' or '-'",
        NAME::matches,
    )

    fun key(field: String): String = text(field, "40 characters of Z85") { decodeKey(it) != null }

    fun endpoint(field: String): String = text(field, "of the form tcp://ADDRESS:PORT") { tcpAddressOf(it) != null }

    fun pass(field: String): ByteArray = text(
        field,
        "unchanged; fetch the credential again",
        PASS::matches,
    ).hexToByteArray()

    fun slot(field: String): Int =
        integer(field)?.takeIf { it in 0..SLOT_MAX } ?: wrong(field, "an integer from 0 to $SLOT_MAX")

    fun texts(field: String): List<String> = array(field).map { it.asText() ?: wrong(field, "a list of strings") }

    fun tables(field: String): List<CredentialTable> = array(field).mapIndexed { index, element ->
        CredentialTable(element as? TomlTable ?: wrong(field, "a list of tables"), " in entry ${index + 1} of $field")
    }

    fun textsByKey(field: String): Map<String, String> {
        val table = (values[field] ?: return emptyMap()) as? TomlTable ?: wrong(field, "a table")
        return table.mapValues { it.value.asText() ?: wrong(field, "a table of strings") }
    }

    private fun array(field: String): List<TomlElement> =
        values[field]?.let { it as? TomlArray ?: wrong(field, "a list") }.orEmpty()

    private fun text(field: String, wanted: String, isValid: (String) -> Boolean): String =
        values[field]?.asText()?.takeIf(isValid) ?: wrong(field, wanted)

    private fun integer(field: String): Int? = values[field]?.literal(TomlLiteral.Type.Integer)?.toIntOrNull()

    private fun TomlElement.asText() = literal(TomlLiteral.Type.String)

    private fun TomlElement.literal(type: TomlLiteral.Type) = (this as? TomlLiteral)?.takeIf {
        it.type == type
    }?.content

    companion object {
        private const val FORMAT = 1
        private const val CHARS_MAX = 1 shl 20
        private const val REMEDY = "pass the unchanged text of the file from `mss-station hosts enrol`, not its path"
        private val NAME = Regex("[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
        private val PASS = Regex("[0-9a-f]{164}")
        private val LINE = Regex("""\(L([0-9]+)\)$""")

        fun parse(text: String): CredentialTable {
            if (text.length > CHARS_MAX) unusable("it has more than $CHARS_MAX characters; $REMEDY")
            if ('\u0000' in text) unusable("it contains zero bytes; save it as UTF-8")
            val values = parseToml(text.trimStart('\ufeff').lines().joinToString("\n", postfix = "\n"))
            if (values.isEmpty()) unusable("it is empty; $REMEDY")
            val table = CredentialTable(values)
            if (table.integer("format") != FORMAT) {
                unusable("it does not have format $FORMAT; enrol the host again, or upgrade this library")
            }
            return table
        }

        /** The parser's exception may quote the secret key, so only its line number is passed on. */
        private fun parseToml(text: String): TomlTable = try {
            Toml.parseToTomlTable(text)
        } catch (error: RuntimeException) {
            val line = LINE.find(error.message.orEmpty())?.let { " (line ${it.groupValues[1]})" }
            unusable("it is not TOML${line.orEmpty()}; $REMEDY")
        } catch (_: StackOverflowError) {
            unusable("its values are nested too deeply; $REMEDY") // tomlkt has no limit of its own
        }
    }
}
