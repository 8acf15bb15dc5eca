import java.io.*;
import java.net.*;
import java.nio.*;
import java.util.*;
import java.util.function.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;

/**
 * Prints requests, and how Apache Kafka refuses them: API key, version and both frames in hexadecimal.
 *
 * The broker has the topic `t` and StandardAuthorizer, with allow.everyone.if.no.acl.found=true. Topics, groups and
 * transactional ids (`*`) are allowed for User:nobody only, and User:ANONYMOUS has only ClusterAction on the cluster.
 *
 * java -cp "KAFKA/libs/*" Refusals.java PORT TOPIC_ID > kafka-4.1.2-refusals.txt
 */
public class Refusals {
    record Case(ApiKeys key, Function<Short, ApiMessage> create) {}

    public static void main(String[] args) throws Exception {
        Uuid id = Uuid.fromString(args[1]);
        List<Case> cases = new ArrayList<>();
        BiConsumer<ApiKeys, Function<Short, ApiMessage>> add = (key, create) -> cases.add(new Case(key, create));
        add.accept(ApiKeys.PRODUCE, v -> {
            var topic = new ProduceRequestData.TopicProduceData();
            if (v >= 13) topic.setTopicId(id); else topic.setName("t");
            topic.setPartitionData(List.of(new ProduceRequestData.PartitionProduceData().setIndex(0)));
            var topics = new ProduceRequestData.TopicProduceDataCollection();
            topics.add(topic);
            return new ProduceRequestData().setAcks((short) 1).setTimeoutMs(1000).setTopicData(topics);
        });
        add.accept(ApiKeys.FETCH, v -> {
            var topic = new FetchRequestData.FetchTopic().setPartitions(List.of(new FetchRequestData.FetchPartition().setPartition(0).setPartitionMaxBytes(1000)));
            if (v >= 13) topic.setTopicId(id); else topic.setTopic("t");
            return new FetchRequestData().setMaxBytes(1000).setMinBytes(1).setMaxWaitMs(10).setSessionEpoch(-1).setTopics(List.of(topic));
        });
        add.accept(ApiKeys.LIST_OFFSETS, v -> new ListOffsetsRequestData().setReplicaId(-1).setTopics(List.of(
            new ListOffsetsRequestData.ListOffsetsTopic().setName("t").setPartitions(List.of(
                new ListOffsetsRequestData.ListOffsetsPartition().setPartitionIndex(0).setTimestamp(-1))))));
        add.accept(ApiKeys.OFFSET_COMMIT, v -> new OffsetCommitRequestData().setGroupId("g").setTopics(List.of(
            new OffsetCommitRequestData.OffsetCommitRequestTopic().setName("t").setPartitions(List.of(
                new OffsetCommitRequestData.OffsetCommitRequestPartition().setPartitionIndex(0))))));
        add.accept(ApiKeys.OFFSET_FETCH, v -> v >= 8
            ? new OffsetFetchRequestData().setGroups(List.of(new OffsetFetchRequestData.OffsetFetchRequestGroup().setGroupId("g").setTopics(List.of(
                new OffsetFetchRequestData.OffsetFetchRequestTopics().setName("t").setPartitionIndexes(List.of(0))))))
            : new OffsetFetchRequestData().setGroupId("g").setTopics(List.of(
                new OffsetFetchRequestData.OffsetFetchRequestTopic().setName("t").setPartitionIndexes(List.of(0)))));
        for (byte type = 0; type < 2; type++) {
            byte keyType = type;
            add.accept(ApiKeys.FIND_COORDINATOR, v -> v >= 4
                ? new FindCoordinatorRequestData().setKeyType(keyType).setCoordinatorKeys(List.of("g", "h"))
                : new FindCoordinatorRequestData().setKeyType(keyType).setKey("g"));
        }
        add.accept(ApiKeys.JOIN_GROUP, v -> new JoinGroupRequestData().setGroupId("g").setMemberId("m").setProtocolType("consumer").setSessionTimeoutMs(6000));
        add.accept(ApiKeys.HEARTBEAT, v -> new HeartbeatRequestData().setGroupId("g").setMemberId("m"));
        add.accept(ApiKeys.LEAVE_GROUP, v -> v >= 3
            ? new LeaveGroupRequestData().setGroupId("g").setMembers(List.of(new LeaveGroupRequestData.MemberIdentity().setMemberId("m")))
            : new LeaveGroupRequestData().setGroupId("g").setMemberId("m"));
        add.accept(ApiKeys.SYNC_GROUP, v -> {
            var request = new SyncGroupRequestData().setGroupId("g").setMemberId("m");
            return v >= 5 ? request.setProtocolType("consumer").setProtocolName("range") : request;
        });
        add.accept(ApiKeys.DESCRIBE_GROUPS, v -> new DescribeGroupsRequestData().setGroups(List.of("g")).setIncludeAuthorizedOperations(v >= 3));
        add.accept(ApiKeys.LIST_GROUPS, v -> new ListGroupsRequestData());
        add.accept(ApiKeys.CREATE_TOPICS, v -> {
            var topics = new CreateTopicsRequestData.CreatableTopicCollection();
            topics.add(new CreateTopicsRequestData.CreatableTopic().setName("new").setNumPartitions(1).setReplicationFactor((short) 1));
            return new CreateTopicsRequestData().setTimeoutMs(1000).setTopics(topics);
        });
        add.accept(ApiKeys.DELETE_TOPICS, v -> v >= 6
            ? new DeleteTopicsRequestData().setTimeoutMs(1000).setTopics(List.of(new DeleteTopicsRequestData.DeleteTopicState().setName(null).setTopicId(id)))
            : new DeleteTopicsRequestData().setTimeoutMs(1000).setTopicNames(List.of("t")));
        add.accept(ApiKeys.DELETE_TOPICS, v -> new DeleteTopicsRequestData().setTimeoutMs(1000).setTopics(List.of(
            new DeleteTopicsRequestData.DeleteTopicState().setName("t"))));
        add.accept(ApiKeys.DELETE_RECORDS, v -> new DeleteRecordsRequestData().setTimeoutMs(1000).setTopics(List.of(
            new DeleteRecordsRequestData.DeleteRecordsTopic().setName("t").setPartitions(List.of(
                new DeleteRecordsRequestData.DeleteRecordsPartition().setPartitionIndex(0))))));
        add.accept(ApiKeys.INIT_PRODUCER_ID, v -> new InitProducerIdRequestData().setTransactionalId(null));
        add.accept(ApiKeys.INIT_PRODUCER_ID, v -> new InitProducerIdRequestData().setTransactionalId("x").setTransactionTimeoutMs(1000));
        add.accept(ApiKeys.DESCRIBE_ACLS, v -> new DescribeAclsRequestData().setResourceTypeFilter((byte) 1).setPatternTypeFilter((byte) 1).setOperation((byte) 1).setPermissionType((byte) 1));
        add.accept(ApiKeys.CREATE_ACLS, v -> new CreateAclsRequestData().setCreations(List.of(new CreateAclsRequestData.AclCreation()
            .setResourceType((byte) 2).setResourceName("t").setResourcePatternType((byte) 3).setPrincipal("User:a").setHost("*").setOperation((byte) 3).setPermissionType((byte) 3))));
        add.accept(ApiKeys.DELETE_ACLS, v -> new DeleteAclsRequestData().setFilters(List.of(new DeleteAclsRequestData.DeleteAclsFilter()
            .setResourceTypeFilter((byte) 2).setPatternTypeFilter((byte) 3).setOperation((byte) 3).setPermissionType((byte) 3))));
        for (byte type : new byte[] {2, 4, 8, 16, 32}) {
            String name = type == 2 || type == 32 ? "t" : "1";
            add.accept(ApiKeys.DESCRIBE_CONFIGS, v -> new DescribeConfigsRequestData().setResources(List.of(
                new DescribeConfigsRequestData.DescribeConfigsResource().setResourceType(type).setResourceName(name))));
            if (type != 8)
                add.accept(ApiKeys.ALTER_CONFIGS, v -> {
                    var resources = new AlterConfigsRequestData.AlterConfigsResourceCollection();
                    resources.add(new AlterConfigsRequestData.AlterConfigsResource().setResourceType(type).setResourceName(name));
                    return new AlterConfigsRequestData().setResources(resources);
                });
            add.accept(ApiKeys.INCREMENTAL_ALTER_CONFIGS, v -> {
                var resources = new IncrementalAlterConfigsRequestData.AlterConfigsResourceCollection();
                resources.add(new IncrementalAlterConfigsRequestData.AlterConfigsResource().setResourceType(type).setResourceName(name));
                return new IncrementalAlterConfigsRequestData().setResources(resources);
            });
        }
        add.accept(ApiKeys.ALTER_REPLICA_LOG_DIRS, v -> {
            var topics = new AlterReplicaLogDirsRequestData.AlterReplicaLogDirTopicCollection();
            topics.add(new AlterReplicaLogDirsRequestData.AlterReplicaLogDirTopic().setName("t").setPartitions(List.of(0)));
            var dirs = new AlterReplicaLogDirsRequestData.AlterReplicaLogDirCollection();
            dirs.add(new AlterReplicaLogDirsRequestData.AlterReplicaLogDir().setPath("/a").setTopics(topics));
            return new AlterReplicaLogDirsRequestData().setDirs(dirs);
        });
        add.accept(ApiKeys.DESCRIBE_LOG_DIRS, v -> new DescribeLogDirsRequestData().setTopics(null));
        add.accept(ApiKeys.CREATE_PARTITIONS, v -> {
            var topics = new CreatePartitionsRequestData.CreatePartitionsTopicCollection();
            topics.add(new CreatePartitionsRequestData.CreatePartitionsTopic().setName("t").setCount(9).setAssignments(null));
            return new CreatePartitionsRequestData().setTimeoutMs(1000).setTopics(topics);
        });
        add.accept(ApiKeys.DELETE_GROUPS, v -> new DeleteGroupsRequestData().setGroupsNames(List.of("g")));
        add.accept(ApiKeys.ELECT_LEADERS, v -> {
            var topics = new ElectLeadersRequestData.TopicPartitionsCollection();
            topics.add(new ElectLeadersRequestData.TopicPartitions().setTopic("t").setPartitions(List.of(0)));
            return new ElectLeadersRequestData().setTimeoutMs(1000).setTopicPartitions(topics);
        });
        add.accept(ApiKeys.ALTER_PARTITION_REASSIGNMENTS, v -> new AlterPartitionReassignmentsRequestData().setTimeoutMs(1000).setTopics(List.of(
            new AlterPartitionReassignmentsRequestData.ReassignableTopic().setName("t").setPartitions(List.of(
                new AlterPartitionReassignmentsRequestData.ReassignablePartition().setPartitionIndex(0).setReplicas(null))))));
        add.accept(ApiKeys.LIST_PARTITION_REASSIGNMENTS, v -> new ListPartitionReassignmentsRequestData().setTimeoutMs(1000).setTopics(List.of(
            new ListPartitionReassignmentsRequestData.ListPartitionReassignmentsTopics().setName("t").setPartitionIndexes(List.of(0)))));
        add.accept(ApiKeys.OFFSET_DELETE, v -> {
            var topics = new OffsetDeleteRequestData.OffsetDeleteRequestTopicCollection();
            topics.add(new OffsetDeleteRequestData.OffsetDeleteRequestTopic().setName("t").setPartitions(List.of(
                new OffsetDeleteRequestData.OffsetDeleteRequestPartition().setPartitionIndex(0))));
            return new OffsetDeleteRequestData().setGroupId("g").setTopics(topics);
        });
        add.accept(ApiKeys.DESCRIBE_CLIENT_QUOTAS, v -> new DescribeClientQuotasRequestData());
        add.accept(ApiKeys.DESCRIBE_USER_SCRAM_CREDENTIALS, v -> new DescribeUserScramCredentialsRequestData().setUsers(List.of(
            new DescribeUserScramCredentialsRequestData.UserName().setName("alice"))));
        add.accept(ApiKeys.ALTER_USER_SCRAM_CREDENTIALS, v -> new AlterUserScramCredentialsRequestData().setDeletions(List.of(
            new AlterUserScramCredentialsRequestData.ScramCredentialDeletion().setName("bob"),
            new AlterUserScramCredentialsRequestData.ScramCredentialDeletion().setName("alice"))).setUpsertions(List.of(
            new AlterUserScramCredentialsRequestData.ScramCredentialUpsertion().setName("bob"))));
        add.accept(ApiKeys.DESCRIBE_QUORUM, v -> new DescribeQuorumRequestData().setTopics(List.of(
            new DescribeQuorumRequestData.TopicData().setTopicName("__cluster_metadata").setPartitions(List.of(
                new DescribeQuorumRequestData.PartitionData().setPartitionIndex(0))))));
        add.accept(ApiKeys.UPDATE_FEATURES, v -> new UpdateFeaturesRequestData());
        add.accept(ApiKeys.DESCRIBE_PRODUCERS, v -> new DescribeProducersRequestData().setTopics(List.of(
            new DescribeProducersRequestData.TopicRequest().setName("t").setPartitionIndexes(List.of(0)))));
        add.accept(ApiKeys.UNREGISTER_BROKER, v -> new UnregisterBrokerRequestData().setBrokerId(9));
        add.accept(ApiKeys.CONSUMER_GROUP_HEARTBEAT, v -> new ConsumerGroupHeartbeatRequestData().setGroupId("g").setMemberId("m"));
        add.accept(ApiKeys.CONSUMER_GROUP_DESCRIBE, v -> new ConsumerGroupDescribeRequestData().setGroupIds(List.of("g")).setIncludeAuthorizedOperations(true));
        add.accept(ApiKeys.LIST_CONFIG_RESOURCES, v -> new ListConfigResourcesRequestData());
        add.accept(ApiKeys.DESCRIBE_TOPIC_PARTITIONS, v -> new DescribeTopicPartitionsRequestData().setTopics(List.of(
            new DescribeTopicPartitionsRequestData.TopicRequest().setName("t"))));

        for (Case it : cases) {
            for (short v = it.key().oldestVersion(); v <= it.key().latestVersion(false); v++) {
                ByteBuffer frame;
                try {
                    frame = serialize(it.key(), v, it.create().apply(v));
                } catch (Exception e) {
                    System.err.println(it.key() + " v" + v + ": " + e);
                    continue;
                }
                String response = exchange(Integer.parseInt(args[0]), frame);
                System.out.println(it.key().id + " " + v + " " + hex(frame.array()) + " " + response);
            }
        }
    }

    static ByteBuffer serialize(ApiKeys key, short version, ApiMessage body) {
        var header = new RequestHeaderData().setRequestApiKey(key.id).setRequestApiVersion(version).setCorrelationId(7).setClientId("c");
        short headerVersion = key.requestHeaderVersion(version);
        var cache = new ObjectSerializationCache();
        int size = header.size(cache, headerVersion) + body.size(cache, version);
        var frame = ByteBuffer.allocate(size);
        var out = new ByteBufferAccessor(frame);
        header.write(out, cache, headerVersion);
        body.write(out, cache, version);
        return frame;
    }

    static String exchange(int port, ByteBuffer frame) throws IOException {
        try (Socket socket = new Socket("127.0.0.1", port)) {
            socket.setSoTimeout(10000);
            var out = new DataOutputStream(socket.getOutputStream());
            out.writeInt(frame.array().length);
            out.write(frame.array());
            out.flush();
            var in = new DataInputStream(socket.getInputStream());
            byte[] response = new byte[in.readInt()];
            in.readFully(response);
            return hex(response);
        } catch (EOFException e) {
            return "-";
        }
    }

    static String hex(byte[] bytes) {
        return HexFormat.of().formatHex(bytes);
    }
}
