import java.io.File;
import java.io.FileInputStream;
import java.io.IOException;
import java.util.List;
import org.codehaus.mojo.animal_sniffer.ClassListBuilder;
import org.codehaus.mojo.animal_sniffer.SignatureChecker;
import org.codehaus.mojo.animal_sniffer.logging.PrintWriterLogger;

/** Runs Animal Sniffer. The arguments are a signature, the class path to check, and all classes that the app ships. */
public class AndroidApi {
    public static void main(String[] arguments) throws IOException {
        var logger = new PrintWriterLogger(System.out);
        var shipped = new ClassListBuilder(logger);
        for (var path : arguments[2].split(File.pathSeparator)) shipped.process(new File(path));
        var checker = new SignatureChecker(new FileInputStream(arguments[0]), shipped.getPackages(), logger);
        checker.setSourcePath(List.of());
        for (var path : arguments[1].split(File.pathSeparator)) checker.process(new File(path));
    }
}
