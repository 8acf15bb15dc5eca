import com.squareup.wire.schema.Location;
import com.squareup.wire.schema.internal.parser.ProtoParser;
import java.nio.file.Files;
import java.nio.file.Path;

/** Parses each file as Confluent's Java client does, and prints the errors. */
public final class WireParse {
    private WireParse() {}

    public static void main(String[] files) throws Exception {
        for (String file : files) {
            try {
                ProtoParser.Companion.parse(Location.get(file), Files.readString(Path.of(file)));
            } catch (RuntimeException error) {
                System.out.println(file + ": " + error);
            }
        }
    }
}
