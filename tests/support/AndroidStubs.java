import java.io.FileOutputStream;
import java.io.IOException;
import java.net.URI;
import java.nio.file.FileSystems;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashSet;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.zip.ZipEntry;
import java.util.zip.ZipOutputStream;
import org.objectweb.asm.ClassReader;
import org.objectweb.asm.ClassWriter;
import org.objectweb.asm.Opcodes;
import org.objectweb.asm.tree.ClassNode;
import org.objectweb.asm.tree.MethodNode;

/**
 * Writes an android.jar like the SDK's, whose methods only throw. The arguments are Robolectric's android-all JAR and
 * the file to write. The core classes, which that JAR lacks, come from the JDK.
 */
public class AndroidStubs implements Opcodes {
    private static final Pattern WANTED = Pattern.compile(
        "(android|com/android/internal|dalvik|javax?|org/(json|w3c|xml|xmlpull))/.*\\.class"
            + "|resources\\.arsc|AndroidManifest\\.xml");
    private static final Set<String> written = new HashSet<>();

    public static void main(String[] arguments) throws IOException {
        var jdk = FileSystems.getFileSystem(URI.create("jrt:/"));
        try (var android = FileSystems.newFileSystem(Path.of(arguments[0]));
            var jar = new ZipOutputStream(new FileOutputStream(arguments[1]))) {
            copy(android.getPath("/"), jar);
            copy(jdk.getPath("/modules/java.base"), jar);
            copy(jdk.getPath("/modules/java.logging"), jar);
        }
    }

    private static void copy(Path root, ZipOutputStream jar) throws IOException {
        for (var file : Files.walk(root).toList()) {
            var name = root.relativize(file).toString();
            if (!WANTED.matcher(name).matches() || !written.add(name)) continue;
            var content = Files.readAllBytes(file);
            jar.putNextEntry(new ZipEntry(name));
            jar.write(name.endsWith(".class") ? stubOf(content) : content);
        }
    }

    private static byte[] stubOf(byte[] original) {
        var stub = new ClassNode();
        new ClassReader(original).accept(stub, ClassReader.SKIP_CODE);
        stub.version = V17;
        stub.fields.removeIf(field -> (field.access & (ACC_PUBLIC | ACC_PROTECTED)) == 0);
        stub.methods.removeIf(method -> (method.access & (ACC_PUBLIC | ACC_PROTECTED)) == 0);
        for (var method : stub.methods) {
            if ((method.access & (ACC_ABSTRACT | ACC_NATIVE)) == 0) addBody(method, stub.superName);
        }
        var writer = new ClassWriter(ClassWriter.COMPUTE_MAXS);
        stub.accept(writer);
        return writer.toByteArray();
    }

    /** Android's Gradle plugin rewrites exactly these instructions for unit tests. */
    private static void addBody(MethodNode method, String superclass) {
        if (method.name.equals("<init>") && superclass != null) {
            method.visitVarInsn(ALOAD, 0);
            method.visitMethodInsn(INVOKESPECIAL, superclass, "<init>", "()V", false);
        }
        method.visitTypeInsn(NEW, "java/lang/RuntimeException");
        method.visitInsn(DUP);
        method.visitLdcInsn("Stub!");
        method.visitMethodInsn(INVOKESPECIAL, "java/lang/RuntimeException", "<init>", "(Ljava/lang/String;)V", false);
        method.visitInsn(ATHROW);
    }
}
