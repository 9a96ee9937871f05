import static java.util.stream.Collectors.joining;

import java.nio.file.FileSystems;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import kotlin.Metadata;
import kotlin.metadata.*;
import kotlin.metadata.jvm.KotlinClassMetadata;

/**
 * Prints what Kotlin source can use of a JAR or folder on the class path, as lines of NAME, a tab, and TRAIT.
 *
 * It reads the compiler's metadata, because bytecode lacks `internal`, nullability, and parameters' names and defaults.
 */
public class PublicApi {
    public static void main(String[] arguments) throws Exception {
        Path given = Path.of(arguments[0]);
        Path root = Files.isDirectory(given) ? given : FileSystems.newFileSystem(given).getPath("/");
        for (Path file : Files.walk(root).filter(each -> each.toString().endsWith(".class")).toList()) {
            String name = root.relativize(file).toString().replaceAll("\\.class$", "").replace('/', '.');
            Class<?> type = Class.forName(name, false, ClassLoader.getSystemClassLoader());
            KotlinClassMetadata metadata = metadataOf(type);
            if (metadata instanceof KotlinClassMetadata.FileFacade facade) {
                members(type.getPackageName(), facade.getKmPackage(), false);
            } else if (metadata instanceof KotlinClassMetadata.Class found && isPublic(type)) {
                describe(found.getKmClass());
            }
        }
    }

    private static KotlinClassMetadata metadataOf(Class<?> type) {
        Metadata annotation = type.getAnnotation(Metadata.class);
        return annotation == null ? null : KotlinClassMetadata.readLenient(annotation);
    }

    private static boolean isPublic(Class<?> type) {
        return type == null || metadataOf(type) instanceof KotlinClassMetadata.Class found
            && Attributes.getVisibility(found.getKmClass()) == Visibility.PUBLIC
            && isPublic(type.getDeclaringClass());
    }

    private static void describe(KmClass type) {
        String name = type.getName().replace('/', '.');
        Modality modality = Attributes.getModality(type);
        print(name, Attributes.getKind(type).name());
        if (modality != Modality.FINAL) print(name, modality.name());
        for (KmType base : type.getSupertypes()) print(name, "subclass of " + text(base));
        for (KmEnumEntry entry : type.getKmEnumEntries()) print(name, "entry " + entry.getName());
        for (KmConstructor constructor : type.getConstructors()) {
            if (Attributes.getVisibility(constructor) != Visibility.PUBLIC) continue;
            callable(name, "constructor", constructor.getValueParameters());
        }
        members(name, type, modality == Modality.ABSTRACT);
    }

    private static void members(String owner, KmDeclarationContainer container, boolean isImplementedByApps) {
        for (KmFunction function : container.getFunctions()) {
            if (Attributes.getVisibility(function) != Visibility.PUBLIC) continue;
            String name = nameOf(owner, function.getReceiverParameterType(), function.getName());
            String kind = Attributes.isSuspend(function) ? "suspend fun: " : "fun: ";
            callable(name, kind + text(function.getReturnType()), function.getValueParameters());
            if (isImplementedByApps && Attributes.getModality(function) == Modality.ABSTRACT) {
                print(owner, "requires " + name + typesOf(function.getValueParameters()));
            }
        }
        for (KmProperty property : container.getProperties()) {
            if (Attributes.getVisibility(property) != Visibility.PUBLIC) continue;
            String name = nameOf(owner, property.getReceiverParameterType(), property.getName());
            print(name, "val: " + text(property.getReturnType()));
            var setter = property.getSetter();
            if (setter != null && Attributes.getVisibility(setter) == Visibility.PUBLIC) print(name, "setter");
            if (isImplementedByApps && Attributes.getModality(property) == Modality.ABSTRACT) {
                print(owner, "requires " + name);
            }
        }
    }

    /** The types of the required parameters tell overloads apart, so a further optional one keeps the name. */
    private static void callable(String path, String kind, List<KmValueParameter> parameters) {
        String name = path + typesOf(parameters.stream().filter(p -> !Attributes.getDeclaresDefaultValue(p)).toList());
        print(name, kind);
        for (int position = 0; position < parameters.size(); position++) {
            KmValueParameter parameter = parameters.get(position);
            String type = text(parameter.getType());
            print(name, parameter.getName() + ": " + type + " at position " + position);
            if (position == parameters.size() - 1 && type.startsWith("kotlin.Function")) print(name, "trailing lambda");
        }
    }

    private static String nameOf(String owner, KmType receiver, String member) {
        return owner + "." + (receiver == null ? "" : "(" + text(receiver) + ").") + member;
    }

    private static String typesOf(List<KmValueParameter> parameters) {
        return parameters.stream().map(each -> text(each.getType())).collect(joining(", ", "(", ")"));
    }

    private static String text(KmType type) {
        if (type == null) return "*";
        String name = type.getClassifier() instanceof KmClassifier.Class found ? found.getName().replace('/', '.') : "T";
        String arguments = type.getArguments().stream().map(each -> text(each.getType())).collect(joining(", "));
        return name + (arguments.isEmpty() ? "" : "<" + arguments + ">") + (Attributes.isNullable(type) ? "?" : "");
    }

    private static void print(String name, String trait) {
        System.out.println(name + "\t" + trait);
    }
}
