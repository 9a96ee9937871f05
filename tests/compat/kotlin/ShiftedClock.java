import java.io.IOException;
import java.io.InputStream;
import java.util.Arrays;
import org.objectweb.asm.ClassReader;
import org.objectweb.asm.ClassVisitor;
import org.objectweb.asm.ClassWriter;
import org.objectweb.asm.MethodVisitor;
import org.objectweb.asm.Opcodes;

/** Runs a program in which Roamcast's classes see a shifted wall clock. Arguments: OFFSET_MS MAIN_CLASS ARGUMENT... */
public class ShiftedClock extends ClassLoader {
    private static long offsetMs;

    public static void main(String[] arguments) throws ReflectiveOperationException {
        offsetMs = Long.parseLong(arguments[0]);
        Object rest = Arrays.copyOfRange(arguments, 2, arguments.length);
        new ShiftedClock().loadClass(arguments[1]).getMethod("main", String[].class).invoke(null, rest);
    }

    @Override
    protected synchronized Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
        if (!name.startsWith("roamcast.") || findLoadedClass(name) != null) return super.loadClass(name, resolve);
        try (InputStream original = getResourceAsStream(name.replace('.', '/') + ".class")) {
            byte[] code = shifted(new ClassReader(original));
            return defineClass(name, code, 0, code.length);
        } catch (IOException error) {
            throw new ClassNotFoundException(name, error);
        }
    }

    private static byte[] shifted(ClassReader reader) {
        var writer = new ClassWriter(ClassWriter.COMPUTE_MAXS);
        reader.accept(new ClassVisitor(Opcodes.ASM9, writer) {
            @Override
            public MethodVisitor visitMethod(int access, String name, String type, String generic, String[] thrown) {
                return new AddOffset(super.visitMethod(access, name, type, generic, thrown));
            }
        }, 0);
        return writer.toByteArray();
    }

    private static class AddOffset extends MethodVisitor {
        AddOffset(MethodVisitor next) {
            super(Opcodes.ASM9, next);
        }

        @Override
        public void visitMethodInsn(int opcode, String owner, String name, String type, boolean isInterface) {
            super.visitMethodInsn(opcode, owner, name, type, isInterface);
            if (owner.equals("java/lang/System") && name.equals("currentTimeMillis")) {
                visitLdcInsn(offsetMs);
                visitInsn(Opcodes.LADD);
            }
        }
    }
}
