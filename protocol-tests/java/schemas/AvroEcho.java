import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.HexFormat;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;

/** Reads each line of hexadecimal digits with Confluent's client, and writes it anew. Arguments: REGISTRY SUBJECT */
public final class AvroEcho {
    private AvroEcho() {}

    public static void main(String[] arguments) throws Exception {
        var client = new CachedSchemaRegistryClient(arguments[0], 10);
        for (String line : new BufferedReader(new InputStreamReader(System.in)).lines().toList()) {
            byte[] bytes = HexFormat.of().parseHex(line);
            var schema = (AvroSchema) client.getSchemaById(ByteBuffer.wrap(bytes).getInt(1));
            var decoder = DecoderFactory.get().binaryDecoder(bytes, 5, bytes.length - 5, null);
            Object value = new GenericDatumReader<>(schema.rawSchema()).read(null, decoder);
            var out = new ByteArrayOutputStream();
            out.write(ByteBuffer.allocate(5).putInt(1, client.getId(arguments[1], schema)).array());
            new GenericDatumWriter<>(schema.rawSchema()).write(value, EncoderFactory.get().directBinaryEncoder(out, null));
            System.out.println(HexFormat.of().formatHex(out.toByteArray()));
        }
    }
}
