import java.io.DataInputStream;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.AddRaftVoterRequestData;
import org.apache.kafka.common.message.ApiVersionsRequestData;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.ConsumerGroupHeartbeatRequestData;
import org.apache.kafka.common.message.ConsumerGroupHeartbeatResponseData;
import org.apache.kafka.common.message.DeleteGroupsRequestData;
import org.apache.kafka.common.message.InitProducerIdRequestData;
import org.apache.kafka.common.message.InitProducerIdResponseData;
import org.apache.kafka.common.message.ListOffsetsRequestData;
import org.apache.kafka.common.message.OffsetCommitRequestData;
import org.apache.kafka.common.message.OffsetFetchRequestData;
import org.apache.kafka.common.message.TxnOffsetCommitRequestData;
import org.apache.kafka.common.message.WriteTxnMarkersRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Sends the API versions of Kafka 4.2 to 4.4 with the classes of Kafka 4.4, and prints a line
 * "step: response" for each. The arguments are the addresses of the broker and of its controller.
 */
public class NewerRequests {
  private static final Uuid UNKNOWN = new Uuid(7, 7);

  private final Map<String, Object> settings;
  private final Admin admin;
  private final Socket broker;
  private final Socket controller;
  private final Uuid t;
  private final Uuid u;
  private long producerId = -1;

  private NewerRequests(String address, String controllerAddress) throws Exception {
    settings = Map.of("bootstrap.servers", address, "group.id", "g", "transactional.id", "stock");
    admin = Admin.create(settings);
    broker = connect(address);
    controller = connect(controllerAddress);
    var slow = new ConfigEntry("consumer.assignment.interval.ms", "600000");
    var change = List.of(new AlterConfigOp(slow, AlterConfigOp.OpType.SET));
    var group = new ConfigResource(ConfigResource.Type.GROUP, "slow");
    admin.incrementalAlterConfigs(Map.of(group, change)).all().get();
    var created =
        admin.createTopics(
            List.of(new NewTopic("t", 1, (short) 1), new NewTopic("u", 1, (short) 1)));
    t = created.topicId("t").get();
    u = created.topicId("u").get();
  }

  public static void main(String[] arguments) throws Exception {
    var test = new NewerRequests(arguments[0], arguments[1]);
    // The stock clients come first, since they wait until the coordinators are ready.
    test.stockClients();
    test.apiVersions();
    test.listOffsets();
    test.offsets();
    test.olderEpochs();
    test.assignments();
    test.administration();
    test.admin.close();
  }

  private void stockClients() throws Exception {
    var text = new StringSerializer();
    var read = new StringDeserializer();
    var partition = new TopicPartition("t", 0);
    try (var producer = new KafkaProducer<>(settings, text, text);
        var consumer = new KafkaConsumer<>(settings, read, read)) {
      consumer.assign(List.of(partition));
      consumer.commitSync(Map.of(partition, new OffsetAndMetadata(1)));
      producer.initTransactions();
      producer.beginTransaction();
      var offsets = Map.of(partition, new OffsetAndMetadata(2));
      producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
      producer.commitTransaction();
      print("stock clients commit", consumer.committed(offsets.keySet()));
      producer.beginTransaction();
      producer.send(new ProducerRecord<>("t", "open")).get();
      markers(partition);
      producer.abortTransaction();
    }
  }

  /** The partition has an open transaction. */
  private void markers(TopicPartition partition) throws Exception {
    var producers = admin.describeProducers(List.of(partition)).partitionResult(partition).get();
    var open = producers.activeProducers().get(0);
    producerId = open.producerId();
    for (int[] step : new int[][] {{0, 2}, {-1, 0}, {0, 1}, {0, 2}, {-1, 2}}) {
      var topic = new WriteTxnMarkersRequestData.WritableTxnMarkerTopic();
      var marker =
          new WriteTxnMarkersRequestData.WritableTxnMarker()
              .setProducerId(producerId)
              .setProducerEpoch((short) (open.producerEpoch() + step[0]))
              .setTransactionVersion((byte) step[1])
              .setTopics(List.of(topic.setName("t").setPartitionIndexes(List.of(0))));
      var request = new WriteTxnMarkersRequestData().setMarkers(List.of(marker));
      String name = "marker with epoch " + step[0] + " and transaction version " + step[1];
      print(name, call(broker, 2, request));
    }
  }

  private void apiVersions() throws Exception {
    String cluster = admin.describeCluster().clusterId().get();
    for (Socket socket : List.of(broker, controller)) {
      for (String id : new String[] {null, cluster, "other"}) {
        for (int node : new int[] {-1, 1, 2}) {
          var request =
              new ApiVersionsRequestData()
                  .setClientSoftwareName("test")
                  .setClientSoftwareVersion("1")
                  .setClusterId(id)
                  .setNodeId(node);
          var response = (ApiVersionsResponseData) call(socket, 5, request);
          String receiver = socket == broker ? "broker" : "controller";
          print(
              receiver + " as node " + node + " of cluster " + (id == cluster ? "own" : id),
              response.errorCode() + (response.apiKeys().isEmpty() ? "" : " with APIs"));
        }
      }
    }
  }

  private void listOffsets() throws Exception {
    for (int[] step : new int[][] {{10, -6}, {11, -6}, {11, -7}, {11, -2}}) {
      var partition = new ListOffsetsRequestData.ListOffsetsPartition().setTimestamp(step[1]);
      var topic = new ListOffsetsRequestData.ListOffsetsTopic().setName("t");
      var request = new ListOffsetsRequestData().setReplicaId(-1);
      request.topics().add(topic.setPartitions(List.of(partition)));
      print("ListOffsets " + step[0] + " at " + step[1], call(broker, step[0], request));
    }
  }

  private void offsets() throws Exception {
    for (Uuid id : List.of(t, UNKNOWN, Uuid.ZERO_UUID)) {
      print("commit by id " + id, commit(10, "ids", "", -1, id, 0));
      print("fetch by id " + id, fetch(10, "ids", null, -1, id));
    }
    print("commit of an unknown partition", commit(10, "ids", "", -1, t, 9));
    print("commit to an unknown group", commit(10, "none", "ann", 1, t, 0));
    print("commit by name", commit(9, "ids", "", -1, u, 0));
    print("fetch by name", fetch(9, "ids", null, -1, t));
    commit(9, "one", "", -1, u, 0);
    print("fetch of all by id", fetch(10, "one", null, -1, null));
    print("fetch of all in an unknown group", fetch(10, "none", null, -1, null));
  }

  private void olderEpochs() throws Exception {
    print("first member", heartbeat("epochs", "ann", 0, "t"));
    print("second topic", heartbeat("epochs", "ann", 2, "t", "u"));
    var init = new InitProducerIdRequestData().setTransactionalId("raw");
    var producer = (InitProducerIdResponseData) call(broker, 5, init.setTransactionTimeoutMs(60000));
    for (int epoch = 1; epoch <= 4; epoch++) {
      for (Uuid id : List.of(t, u)) {
        String what = " of " + id + " with epoch " + epoch;
        for (int version : new int[] {9, 10}) {
          print("commit " + version + what, commit(version, "epochs", "ann", epoch, id, 0));
        }
        for (int version : new int[] {5, 6}) {
          print(
              "transactional commit " + version + what,
              commitInTransaction(version, producer, "epochs", epoch, id));
        }
      }
    }
    print("fetch with an older epoch", fetch(10, "epochs", "ann", 2, t));
    print("unknown id in a transaction", commitInTransaction(6, producer, "epochs", 3, UNKNOWN));
    for (int version : new int[] {5, 6}) {
      print("unknown group " + version, commitInTransaction(version, producer, "none", 3, t));
    }
    print("unsubscribed", heartbeat("epochs", "ann", 3, "u"));
    print("commit before the revocation", commit(10, "epochs", "ann", 2, t, 0));
  }

  private void assignments() throws Exception {
    print("without topics", heartbeat("idle", "ann", 0));
    print("first assignment", heartbeat("slow", "ann", 0, "t"));
    print("join within the interval", heartbeat("slow", "bob", 0, "u"));
    print("unsubscribed within the interval", heartbeat("slow", "ann", 2, "u"));
    print("delayed group", describe("slow"));
    heartbeat("slow", "ann", -1);
    heartbeat("slow", "bob", -1);
    print("empty group", describe("slow"));
    print("join of an empty group", heartbeat("slow", "cid", 0, "u"));
    var assignor = heartbeatRequest("slow", "cid", 7).setServerAssignor("range");
    call(broker, 1, assignor);
    print("another assignor", describe("slow"));
  }

  private void administration() throws Exception {
    for (String group : List.of("one", "none", "slow")) {
      var request = new DeleteGroupsRequestData().setGroupsNames(List.of(group));
      print("deletion of " + group, call(broker, 3, request));
    }
    for (boolean waits : new boolean[] {true, false}) {
      var request = new AddRaftVoterRequestData().setClusterId("other").setAckWhenCommitted(waits);
      String cluster = admin.describeCluster().clusterId().get();
      print("voter that waits " + waits, call(broker, 1, request).toString().replace(cluster, "own"));
    }
  }

  private String describe(String id) throws Exception {
    var group = admin.describeConsumerGroups(List.of(id)).all().get().get(id);
    return group.groupState() + " " + group.groupEpoch() + " " + group.targetAssignmentEpoch();
  }

  private static ConsumerGroupHeartbeatRequestData heartbeatRequest(
      String group, String member, int epoch) {
    return new ConsumerGroupHeartbeatRequestData()
        .setGroupId(group)
        .setMemberId(member)
        .setMemberEpoch(epoch);
  }

  private String heartbeat(String group, String member, int epoch, String... topics)
      throws Exception {
    var request = heartbeatRequest(group, member, epoch).setSubscribedTopicNames(List.of(topics));
    if (epoch == 0) {
      request.setRebalanceTimeoutMs(600000).setTopicPartitions(List.of());
    }
    var response = (ConsumerGroupHeartbeatResponseData) call(broker, 1, request);
    var assigned = new TreeSet<String>();
    if (response.assignment() != null) {
      response.assignment().topicPartitions().forEach(it -> assigned.add(masked(it)));
    }
    return "error " + response.errorCode() + ", epoch " + response.memberEpoch() + ", " + assigned;
  }

  private ApiMessage commit(
      int version, String group, String member, int epoch, Uuid id, int index) throws Exception {
    var partition = new OffsetCommitRequestData.OffsetCommitRequestPartition();
    partition.setPartitionIndex(index).setCommittedOffset(5).setCommittedMetadata("note");
    var topic = new OffsetCommitRequestData.OffsetCommitRequestTopic();
    topic.setTopicId(id).setName(masked(id)).setPartitions(List.of(partition));
    var request = new OffsetCommitRequestData().setGroupId(group).setTopics(List.of(topic));
    return call(broker, version, request.setMemberId(member).setGenerationIdOrMemberEpoch(epoch));
  }

  private ApiMessage commitInTransaction(
      int version, InitProducerIdResponseData producer, String group, int epoch, Uuid id)
      throws Exception {
    var partition = new TxnOffsetCommitRequestData.TxnOffsetCommitRequestPartition();
    var topic = new TxnOffsetCommitRequestData.TxnOffsetCommitRequestTopic();
    topic.setTopicId(id).setName(masked(id)).setPartitions(List.of(partition));
    var request =
        new TxnOffsetCommitRequestData()
            .setTransactionalId("raw")
            .setProducerId(producer.producerId())
            .setProducerEpoch(producer.producerEpoch())
            .setGroupId(group)
            .setMemberId("ann")
            .setGenerationIdOrMemberEpoch(epoch)
            .setTopics(List.of(topic));
    return call(broker, version, request);
  }

  /** Null for the id fetches all topics. */
  private ApiMessage fetch(int version, String name, String member, int epoch, Uuid id)
      throws Exception {
    var group = new OffsetFetchRequestData.OffsetFetchRequestGroup().setGroupId(name);
    group.setMemberId(member).setMemberEpoch(epoch).setTopics(null);
    if (id != null) {
      var topic = new OffsetFetchRequestData.OffsetFetchRequestTopics().setTopicId(id);
      group.setTopics(List.of(topic.setName(masked(id)).setPartitionIndexes(List.of(0, 9))));
    }
    return call(broker, version, new OffsetFetchRequestData().setGroups(List.of(group)));
  }

  private void print(String step, Object response) {
    System.out.println(masked(step + ": " + response));
  }

  /** Replaces the ids of topics by their names, and hides the producer id. */
  private String masked(Object value) {
    String text = value.toString().replace(t.toString(), "t").replace(u.toString(), "u");
    return text.replace("producerId=" + producerId, "producerId=own");
  }

  private static Socket connect(String address) throws Exception {
    String[] parts = address.split(":");
    var socket = new Socket(parts[0], Integer.parseInt(parts[1]));
    socket.setTcpNoDelay(true);
    return socket;
  }

  private static ApiMessage call(Socket socket, int version, ApiMessage request) throws Exception {
    var header = new RequestHeader(ApiKeys.forId(request.apiKey()), (short) version, "test", 1);
    var bytes =
        RequestUtils.serialize(header.data(), header.headerVersion(), request, (short) version);
    var frame = ByteBuffer.allocate(4 + bytes.remaining()).putInt(bytes.remaining()).put(bytes);
    socket.getOutputStream().write(frame.array());
    var input = new DataInputStream(socket.getInputStream());
    var response = ByteBuffer.wrap(input.readNBytes(input.readInt()));
    return AbstractResponse.parseResponse(response, header).data();
  }
}
