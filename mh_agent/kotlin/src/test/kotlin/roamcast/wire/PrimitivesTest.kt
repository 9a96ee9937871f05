package roamcast.wire

import kotlin.test.Test
import kotlin.test.assertContentEquals
import kotlin.test.assertFailsWith

/** The values are those of NaCl's tests of crypto_scalarmult, crypto_core_hsalsa20 and crypto_secretbox. */
class PrimitivesTest {
    private val alice = keyPairOf(hex("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a"))
    private val bob = keyPairOf(hex("5dab087e624a8a4b79e17f8b83800ee66f3bb1292618b6fd1c2f8b27ff88e0eb"))
    private val key = hex("1b27556473e985d462cd51197a9a46c76009549eac6474f206c4ee0844f68389")
    private val nonce = hex("69696ee955b62b73cd62bda875fc73d68219e0036b7a0b37")
    private val plain = hex(
        """
        be075fc53c81f2d5cf141316ebeb0c7b5228c52a4c62cbd44b66849b64244ffce5ecbaaf33bd751a1ac728d45e6c6129
        6cdc3c01233561f41db66cce314adb310e3be8250c46f06dceea3a7fa1348057e2f6556ad6b1318a024a838f21af1fde
        048977eb48f59ffd4924ca1c60902e52f0a089bc76897040e082f937763848645e0705
        """,
    )
    private val box = hex(
        """
        f3ffc7703f9400e52a7dfb4b3d3305d98e993b9f48681273c29650ba32fc76ce48332ea7164d96a4476fb8c531a1186a
        c0dfc17c98dce87b4da7f011ec48c97271d2c20f9b928fe2270d6fb863d51738b48eeee314a7cc8ab932164548e526ae
        90224368517acfeabd6bb3732bc0e9da99832b61ca01b6de56244a9e88d5f9b37973f622a43d14a6599b1f654cb45a74
        e355a5
        """,
    )

    @Test
    fun `keys agree with NaCl`() {
        assertContentEquals(hex("8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a"), alice.publicKey)
        assertContentEquals(key, sharedKey(bob.publicKey, alice.secretKey))
        assertContentEquals(key, sharedKey(alice.publicKey, bob.secretKey))
    }

    @Test
    fun `boxes agree with NaCl`() {
        assertContentEquals(box, sealBox(key, nonce, plain))
        assertContentEquals(plain, openBox(key, nonce, box))
    }

    @Test
    fun `a box that is changed or cut at any byte is refused`() {
        for (at in box.indices) {
            assertFailsWith<DecodeError> { openBox(key, nonce, box.copyOf().also { it[at]++ }) }
            assertFailsWith<DecodeError> { openBox(key, nonce, box.copyOf(at)) }
        }
    }

    @Test
    fun `a public key of low order is refused`() {
        val orderEight = "e0eb7a7c3b41b8ae1656e3faf19fc46ada098deb9c32b1fd866205165f49b800"
        for (point in listOf("00", "01", orderEight, "ec${"ff".repeat(30)}7f")) {
            assertFailsWith<DecodeError> { sharedKey(hex(point).copyOf(KEY_BYTES), alice.secretKey) }
        }
    }
}
