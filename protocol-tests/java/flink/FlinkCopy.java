// A job of Flink that copies a topic exactly once: FlinkCopy BOOTSTRAP INPUT OUTPUT
// It fails now and then, so that Flink aborts transactions and resumes those of its last checkpoint.

import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.RestOptions;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

public class FlinkCopy {
    static final int RECORDS_PER_FAILURE = 1000;
    // The whole job runs in this process, so the set outlasts its restarts.
    static final Set<String> FAILED_AT = ConcurrentHashMap.newKeySet();

    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0];
        KafkaSource<String> source = KafkaSource.<String>builder()
                .setBootstrapServers(bootstrap)
                .setTopics(arguments[1])
                .setGroupId("flink")
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        KafkaSink<String> sink = KafkaSink.<String>builder()
                .setBootstrapServers(bootstrap)
                .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                        .setTopic(arguments[2])
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build())
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("flink")
                // Flink's default of an hour exceeds the broker's default of transaction.max.timeout.ms.
                .setProperty("transaction.timeout.ms", "600000")
                .build();

        Configuration options = new Configuration();
        options.set(RestOptions.BIND_ADDRESS, "127.0.0.1");
        options.set(RestartStrategyOptions.RESTART_STRATEGY, "fixed-delay");
        options.set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_ATTEMPTS, Integer.MAX_VALUE);
        options.set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_DELAY, Duration.ofMillis(100));
        StreamExecutionEnvironment job = StreamExecutionEnvironment.createLocalEnvironment(2, options);
        job.enableCheckpointing(500);
        job.fromSource(source, WatermarkStrategy.noWatermarks(), "input").map(FlinkCopy::passOrFail).sinkTo(sink);
        job.execute();
    }

    static String passOrFail(String number) {
        if (Integer.parseInt(number) % RECORDS_PER_FAILURE == RECORDS_PER_FAILURE / 2 && FAILED_AT.add(number)) {
            System.out.println("the job fails on purpose at " + number);
            throw new IllegalStateException("a failure on purpose");
        }
        return number;
    }
}
