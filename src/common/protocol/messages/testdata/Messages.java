import com.fasterxml.jackson.core.json.JsonReadFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.HexFormat;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.MessageUtil;

/**
 * Prints each version of some messages as Kafka's classes serialize it: the name, the version, the
 * bytes with default values, the bytes with another value in each field, and these values. With the
 * jars of Kafka 4.4.0 in LIBS: {@code java -cp 'LIBS/*' Messages.java > kafka-4.4.0-messages.txt}
 */
public class Messages {
  private static final String[] APIS = {
    "ApiVersions",
    "ListOffsets",
    "OffsetCommit",
    "OffsetFetch",
    "TxnOffsetCommit",
    "DeleteGroups",
    "WriteTxnMarkers",
    "AddRaftVoter",
    "DescribeLogDirs",
    "BrokerHeartbeat",
    "UnregisterController",
    "ShareFetch",
    "ShareAcknowledge",
    "WriteShareGroupState",
    "ReadShareGroupStateSummary",
    "DescribeShareGroupOffsets",
    "StreamsGroupHeartbeat",
    "StreamsGroupDescribe",
    "StreamsGroupTopologyDescriptionUpdate"
  };
  private static final JsonNodeFactory NODES = JsonNodeFactory.instance;

  private final JsonNode message;
  private final short version;
  private final StringBuilder values = new StringBuilder();
  private int counter;

  private Messages(JsonNode message, short version) {
    this.message = message;
    this.version = version;
  }

  public static void main(String[] arguments) throws Exception {
    for (String api : APIS) {
      print(api + "Request");
      print(api + "Response");
    }
  }

  private static void print(String name) throws Exception {
    JsonNode schema =
        JsonMapper.builder()
            .enable(JsonReadFeature.ALLOW_JAVA_COMMENTS)
            .build()
            .readTree(Message.class.getResource("/common/message/" + name + ".json"));
    String data = "org.apache.kafka.common.message." + name + "Data";
    Message empty = (Message) Class.forName(data).getConstructor().newInstance();
    var read = Class.forName(data + "JsonConverter").getMethod("read", JsonNode.class, short.class);
    for (short v = empty.lowestSupportedVersion(); v <= empty.highestSupportedVersion(); v++) {
      Messages sample = new Messages(schema, v);
      Message full = (Message) read.invoke(null, sample.struct(schema), v);
      System.out.println(name + " " + v + " " + hex(empty, v) + " " + hex(full, v) + sample.values);
    }
  }

  private static String hex(Message message, short version) {
    var bytes = MessageUtil.toByteBufferAccessor(message, version).buffer();
    return HexFormat.of().formatHex(MessageUtil.byteBufferToArray(bytes));
  }

  private ObjectNode struct(JsonNode schema) {
    ObjectNode struct = NODES.objectNode();
    for (JsonNode field : schema.get("fields")) {
      String[] range = field.get("versions").asText().replace("+", "-32767").split("-");
      if (version >= Integer.parseInt(range[0])
          && version <= Integer.parseInt(range[range.length - 1])) {
        String name = field.get("name").asText();
        values.append(' ').append(name.replaceAll("(?<=.)([A-Z])", "_$1").toLowerCase());
        name = Character.toLowerCase(name.charAt(0)) + name.substring(1);
        struct.set(name, value(field, field.get("type").asText()));
      }
    }
    return struct;
  }

  private JsonNode value(JsonNode field, String type) {
    if (type.startsWith("[]")) {
      String element = type.substring(2);
      return NODES.arrayNode().add(value(field, element)).add(value(field, element));
    }
    if (field.has("fields")) {
      return struct(field);
    }
    for (JsonNode common : message.path("commonStructs")) {
      if (common.get("name").asText().equals(type)) {
        return struct(common);
      }
    }
    int number = ++counter;
    JsonNode value =
        switch (type) {
          case "bool" -> NODES.booleanNode(true);
          case "string" -> NODES.textNode("s" + number);
          case "uuid" -> NODES.textNode(new Uuid(number, -number).toString());
          case "records" -> NODES.binaryNode(new byte[] {1, 2, 3});
          case "int8" -> NODES.numberNode(number % 128);
          case "int64" -> NODES.numberNode(((long) number << 40) + 1);
          default -> NODES.numberNode(number);
        };
    values.append('=').append(value.isBinary() ? "[1,2,3]" : value.asText());
    return value;
  }
}
