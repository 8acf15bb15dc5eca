// Sends the requests of streams groups with Kafka's own classes, and prints each response: StreamsMembers BOOTSTRAP
// The topic "in" has two partitions. At the end the groups "app" and "waits" have a member, and "idle" has none.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.DataInputStream;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.Comparator;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;
import org.apache.kafka.common.requests.ResponseHeader;

public class StreamsMembers {
    static final ObjectMapper JSON = new ObjectMapper();
    static final String NO_TASKS = "'activeTasks':[],'standbyTasks':[],'warmupTasks':[]";
    static final String LOG = "{'name':'log','partitions':0,'replicationFactor':0,"
        + "'topicConfigs':[{'key':'cleanup.policy','value':'compact'}]}";
    static Socket socket;

    public static void main(String[] arguments) throws Exception {
        String[] address = arguments[0].split(":");
        socket = new Socket(address[0], Integer.parseInt(address[1]));
        refusals();
        twoMembers();
        show("join of idle", join("idle", "c", topology("in", ""), "'instanceId':'i'"));
        show("taken instance", join("idle", "d", topology("in", ""), "'instanceId':'i'"));
        show("fenced instance", heartbeat("idle", "d", 2, "'instanceId':'i'"));
        show("static leave", heartbeat("idle", "c", -2, "'instanceId':'i'"));
        show("static return", join("idle", "d", topology("in", ""), "'instanceId':'i'"));
        for (int partition = 0; partition < 2; partition++) show("commit", commit("idle", "d", 2, partition));
        show("shutdown", heartbeat("idle", "d", 2, "'shutdownApplication':true"));
        show("leave", heartbeat("idle", "d", -1, "'instanceId':'i'"));
        show("describe", describe("idle"));
        show("missing source", join("waits", "e", topology("absent", LOG), ""));
        show("describe", describe("waits"));
    }

    static void refusals() throws Exception {
        show("unknown group", heartbeat("app", "a", 3, ""));
        show("leave of an unknown group", heartbeat("app", "a", -1, ""));
        show("empty member id", heartbeat("app", " ", 1, ""));
        show("low epoch", heartbeat("app", "a", -3, ""));
        show("static leave without instance", heartbeat("app", "a", -2, ""));
        show("join without timeout", heartbeat("app", "a", 0, ""));
        show("join without tasks", heartbeat("app", "a", 0, "'rebalanceTimeoutMs':1"));
        show("join without topology", heartbeat("app", "a", 0, "'rebalanceTimeoutMs':1," + NO_TASKS));
        show("one list", heartbeat("app", "a", 1, "'activeTasks':[]"));
        show("late topology", heartbeat("app", "a", 1, topology("in", "")));
        show("internal source", join("app", "a", topology("__consumer_offsets", ""), ""));
        show("illegal source", join("app", "a", topology("a b", ""), ""));
        show("fixed changelog", join("app", "a", topology("in", LOG.replace("'partitions':0", "'partitions':2")), ""));
        show("describe", describe("app"));
        show("description", call(ApiKeys.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, 0, "{'groupId':'app',"
            + "'memberId':'a','topologyEpoch':0,'topologyDescription':{'subtopologies':[],'globalStores':[]}}"));
    }

    static void twoMembers() throws Exception {
        String endpoint = "'userEndpoint':{'host':'h','port':1}";
        show("join of a", join("app", "a", topology("in", LOG), ""));
        JsonNode ready;
        while ((ready = heartbeat("app", "a", 2, "")).get("memberEpoch").asInt() == 2) Thread.sleep(50);
        show("the changelog exists", ready);
        show("other topology", join("app", "b", topology("in", ""), ""));
        show("join of b", join("app", "b", topology("in", LOG), endpoint));
        show("a revokes", heartbeat("app", "a", 3, ""));
        show("b waits", heartbeat("app", "b", 4, ""));
        show("describe", describe("app"));
        show("unknown task", heartbeat("app", "a", 3, owns("7", "")));
        show("a has revoked", heartbeat("app", "a", 3, owns("0", "1")));
        show("b gets its task", heartbeat("app", "b", 4, ""));
        show("older commit of a kept task", commit("app", "a", 3, 0));
        show("older commit of a lost task", commit("app", "a", 3, 1));
        show("newer commit", commit("app", "a", 9, 0));
        show("higher epoch", heartbeat("app", "a", 9, ""));
        show("lower epoch", heartbeat("app", "a", 1, ""));
        show("leave of a", heartbeat("app", "a", -1, ""));
        show("b takes over", heartbeat("app", "b", 4, "'taskOffsets':[{'subtopologyId':'0','partition':1,'offset':5}]"));
        show("describe", describe("app"));
    }

    static String topology(String source, String changelog) {
        return "'topology':{'epoch':0,'subtopologies':[{'subtopologyId':'0','sourceTopics':['" + source + "'],"
            + "'sourceTopicRegex':[],'stateChangelogTopics':[" + changelog + "],'repartitionSinkTopics':[],"
            + "'repartitionSourceTopics':[],'copartitionGroups':[]}]}";
    }

    static String owns(String active, String standby) {
        String list = "[{'subtopologyId':'0','partitions':[%s]}]";
        return ("'activeTasks':" + list + ",'standbyTasks':" + list + ",'warmupTasks':[]").formatted(active, standby);
    }

    static JsonNode join(String group, String member, String topology, String more) throws Exception {
        String process = more.contains("instanceId") ? "static" : "of-" + member;
        String fields = "'rebalanceTimeoutMs':600000,'processId':'" + process + "'," + NO_TASKS + "," + topology;
        return heartbeat(group, member, 0, more.isEmpty() ? fields : fields + "," + more);
    }

    static JsonNode heartbeat(String group, String member, int epoch, String fields) throws Exception {
        var ids = new StreamsGroupHeartbeatRequestData().setGroupId(group).setMemberId(member).setMemberEpoch(epoch);
        var request = (ObjectNode) StreamsGroupHeartbeatRequestDataJsonConverter.write(ids, (short) 1);
        request.setAll((ObjectNode) JSON.readTree("{" + fields.replace('\'', '"') + "}"));
        return call(ApiKeys.STREAMS_GROUP_HEARTBEAT, 1, request.toString());
    }

    static JsonNode describe(String group) throws Exception {
        JsonNode response = call(ApiKeys.STREAMS_GROUP_DESCRIBE, 1,
            "{'groupIds':['" + group + "'],'includeAuthorizedOperations':true,'includeTopologyDescription':true}");
        // Kafka lists the members in the order of a hash table.
        var members = (ArrayNode) response.at("/groups/0/members");
        var sorted = members.valueStream().sorted(Comparator.comparing(it -> it.get("memberId").asText())).toList();
        members.removeAll().addAll(sorted);
        return response;
    }

    static JsonNode commit(String group, String member, int epoch, int partition) throws Exception {
        return call(ApiKeys.OFFSET_COMMIT, 9, ("{'groupId':'%s','generationIdOrMemberEpoch':%d,'memberId':'%s',"
            + "'groupInstanceId':null,'topics':[{'name':'in','partitions':[{'partitionIndex':%d,'committedOffset':0,"
            + "'committedLeaderEpoch':-1,'committedMetadata':''}]}]}").formatted(group, epoch, member, partition));
    }

    static JsonNode call(ApiKeys api, int number, String json) throws Exception {
        short version = (short) number;
        Class<?> type = api.messageType.newRequest().getClass();
        var request = (ApiMessage) Class.forName(type.getName() + "JsonConverter")
            .getMethod("read", JsonNode.class, short.class).invoke(null, JSON.readTree(json.replace('\'', '"')), version);
        RequestHeader header = new RequestHeader(api, version, "client", 1);
        ByteBuffer body = RequestUtils.serialize(header.data(), header.headerVersion(), request, version);
        socket.getOutputStream().write(ByteBuffer.allocate(4 + body.remaining()).putInt(body.remaining()).put(body).array());
        DataInputStream input = new DataInputStream(socket.getInputStream());
        ByteBuffer frame = ByteBuffer.wrap(input.readNBytes(input.readInt()));
        ResponseHeader.parse(frame, api.responseHeaderVersion(version));
        ApiMessage response = api.messageType.newResponse();
        response.read(new ByteBufferAccessor(frame), version);
        JsonNode result = (JsonNode) Class.forName(response.getClass().getName() + "JsonConverter")
            .getMethod("write", response.getClass(), short.class).invoke(null, response, version);
        int code = result.path("errorCode").asInt();
        boolean isLoading = code >= 14 && code <= 16;
        if (isLoading) Thread.sleep(50);
        return isLoading ? call(api, number, json) : result;
    }

    static void show(String step, JsonNode response) {
        System.out.println(step + ": " + response);
    }
}
