// One instance of a Streams application in a streams group: StreamsCounts BOOTSTRAP STATE_DIRECTORY
// It repartitions "input", counts the records of each key exactly once, and writes every count to "counts".
// The program prints "active N" whenever it runs with N active tasks.

import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

public class StreamsCounts {
    public static void main(String[] arguments) throws Exception {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("input").repartition().groupByKey()
            .count(Materialized.as(Stores.inMemoryKeyValueStore("store")))
            .toStream().mapValues(count -> count.toString()).to("counts");
        KafkaStreams streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
            "application.id", "counter",
            "group.protocol", "streams",
            "bootstrap.servers", arguments[0],
            "state.dir", arguments[1],
            "processing.guarantee", "exactly_once_v2",
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class,
            // Without a cache, every count is written, not only the last one before a commit.
            "statestore.cache.max.bytes", 0)));
        streams.setUncaughtExceptionHandler(error -> {
            System.out.println("restarting a thread after " + error + ", " + error.getCause());
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        streams.start();
        for (int before = -1; ; Thread.sleep(100)) {
            int active = streams.metadataForLocalThreads().stream().mapToInt(it -> it.activeTasks().size()).sum();
            if (active != before && streams.state() == KafkaStreams.State.RUNNING) {
                System.out.println("active " + active);
                before = active;
            }
        }
    }
}
