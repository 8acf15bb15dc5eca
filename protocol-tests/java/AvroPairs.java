import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/**
 * Prints random pairs of Avro schemas, each with the library's text of the old one and its verdict on the new one.
 * Both come from the same sequence of choices, of which a few differ for the new one.
 */
public class AvroPairs {
    static final ObjectMapper JSON = new ObjectMapper();
    final Random choices;
    final Random changes;
    final int changesInHundred;
    final List<String> defined = new ArrayList<>();

    AvroPairs(long seed, int changesInHundred) {
        choices = new Random(seed);
        changes = new Random(~seed);
        this.changesInHundred = changesInHundred;
    }

    public static void main(String[] arguments) throws Exception {
        Random seeds = new Random(Long.parseLong(arguments[0]));
        for (int left = Integer.parseInt(arguments[1]); left > 0; ) {
            long seed = seeds.nextLong();
            String oldSource = JSON.writeValueAsString(new AvroPairs(seed, 0).record(3));
            String newSource = JSON.writeValueAsString(new AvroPairs(seed, 4).record(3));
            Schema old = parse(oldSource);
            if (old == null) continue;
            Map<String, Object> pair = new LinkedHashMap<>(Map.of("old", oldSource, "new", newSource));
            pair.put("oldText", old.toString());
            Schema next = parse(newSource);
            if (next != null) {
                // A registry compares with what it has stored, and does not check a schema that it has.
                boolean isStored = next.toString().equals(old.toString());
                pair.put("isCompatible", isStored || canRead(next, new Schema.Parser().parse(old.toString())));
            }
            System.out.println(JSON.writeValueAsString(pair));
            left--;
        }
    }

    static Schema parse(String source) {
        try {
            return new Schema.Parser(NameValidator.STRICT_VALIDATOR).setValidateDefaults(true).parse(source);
        } catch (RuntimeException invalid) {
            return null;
        }
    }

    static boolean canRead(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType()
                == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE;
        } catch (RuntimeException ambiguous) {
            return false;
        }
    }

    int below(int bound) {
        int usual = choices.nextInt(bound);
        return changes.nextInt(100) < changesInHundred ? changes.nextInt(bound) : usual;
    }

    Object oneOf(Object... values) {
        return values[below(values.length)];
    }

    void maybe(Map<String, Object> object, String key, int oneIn, Object... values) {
        Object value = oneOf(values);
        if (below(oneIn) == 0) object.put(key, value);
    }

    /** Each part has choices of its own, so a change does not shift those of the next part. */
    Object type(int depth) {
        long next = choices.nextLong();
        Object type = switch (below(depth == 0 ? 6 : 12)) {
            case 0, 1, 2 -> oneOf("null", "boolean", "int", "long", "float", "double", "bytes", "string");
            case 3 -> finish(new LinkedHashMap<>(Map.of("type", oneOf("int", "long", "bytes", "string"))));
            case 4 -> defined.isEmpty() ? "int" : defined.get(below(defined.size()));
            case 5 -> below(3) == 0 ? fixed() : enumeration();
            case 6 -> container("array", "items", depth);
            case 7 -> container("map", "values", depth);
            case 8, 9 -> union(depth);
            default -> record(depth - 1);
        };
        choices.setSeed(next);
        return type;
    }

    Object container(String type, String key, int depth) {
        Map<String, Object> object = new LinkedHashMap<>(Map.of("type", type));
        object.put(key, type(depth - 1));
        return finish(object);
    }

    Object union(int depth) {
        List<Object> branches = new ArrayList<>(below(2) == 0 ? List.of("null") : List.of());
        for (int count = 1 + below(3); count > 0; count--) branches.add(type(depth - 1));
        return branches;
    }

    Map<String, Object> named(String type) {
        Map<String, Object> object = new LinkedHashMap<>(Map.of("type", type));
        String name = oneOf("", "", "", "a.", "b.c.") + (String) oneOf("T", "U") + choices.nextInt(20);
        object.put("name", name);
        maybe(object, "namespace", 3, "a", "b.c", "");
        maybe(object, "aliases", 4, List.of(name.replace('T', 'U')), List.of(name.replace('U', 'T'), ".Z", "a.Y"));
        maybe(object, "doc", 4, "", "a \"text\"\n\u0001/");
        if (name.contains(".")) defined.add(name);
        return object;
    }

    Object fixed() {
        Map<String, Object> object = named("fixed");
        object.put("size", below(3));
        return finish(object);
    }

    Object enumeration() {
        Map<String, Object> object = named("enum");
        object.put("symbols", oneOf(List.of("A"), List.of("A", "B"), List.of("C", "B", "A")));
        maybe(object, "default", 3, "A", "A", "B");
        return finish(object);
    }

    Object record(int depth) {
        Map<String, Object> object = named((String) oneOf("record", "record", "record", "error"));
        List<Object> fields = new ArrayList<>();
        for (int at = 0, count = below(5); at < count; at++) {
            Map<String, Object> field = new LinkedHashMap<>(Map.of("name", oneOf("f", "g") + "" + at));
            Object type = type(depth);
            field.put("type", type);
            if (!(type instanceof String name && name.contains("."))) maybe(field, "default", 2, defaultOf(type));
            maybe(field, "aliases", 3, List.of("f" + at), List.of("g" + at, "h"));
            maybe(field, "order", 6, "ascending", "DESCENDING", "ignore");
            maybe(field, "doc", 6, "text");
            fields.add(finish(field));
        }
        object.put("fields", fields);
        return finish(object);
    }

    Object defaultOf(Object type) {
        if (type instanceof List<?> union) return defaultOf(union.get(0));
        Object keyword = type instanceof Map<?, ?> object ? object.get("type") : type;
        return switch (below(30) == 0 ? "int" : (String) keyword) {
            case "null" -> null;
            case "boolean" -> true;
            case "int", "long" -> oneOf(0, -7, 1L << 31);
            case "float", "double" -> oneOf(1, 0.5, 1e7, -2.5e-4);
            case "array" -> List.of();
            case "map", "record", "error" -> Map.of();
            default -> "A";
        };
    }

    /** Adds properties, and shuffles the keys. */
    Object finish(Map<String, Object> object) {
        maybe(object, "logicalType", 8, "date", "decimal");
        maybe(object, "extra", 8, 12345678.9, List.of(1, Map.of("k", 1e-5)), true);
        List<String> keys = new ArrayList<>(object.keySet());
        Collections.shuffle(keys, choices);
        Map<String, Object> shuffled = new LinkedHashMap<>();
        for (String key : keys) shuffled.put(key, object.get(key));
        return shuffled;
    }
}
