// Logins with Java's client: Logins BOOTSTRAP TOKEN_URL AUTHORITY
// python/logins.py describes the input and the output. There are two more mechanisms: DELEGATION is SCRAM-SHA-256 with
// the id and the HMAC of a delegation token, and UNSECURED is OAUTHBEARER with an unsecured token whose scope is the
// password.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.AuthenticationException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Logins {
    private static final String PACKAGE = "org.apache.kafka.common.security.";

    public static void main(String[] arguments) {
        String tokenUrl = arguments[1];
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", tokenUrl);
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines().forEach(line -> {
            String[] words = line.split(" ");
            Map<String, Object> options = login(words[4], words[5], words[6], tokenUrl, arguments[2]);
            options.put("security.protocol", words[2]);
            options.put("bootstrap.servers", words[3]);
            options.put("ssl.truststore.type", "PEM");
            options.put("ssl.truststore.location", arguments[2]);
            new Thread(() -> run(words[0].equals("write"), words[1], options)).start();
        });
        System.exit(0);
    }

    private static Map<String, Object> login(
        String mechanism, String user, String password, String tokenUrl, String authority) {
        Map<String, Object> options = new HashMap<>(Map.of("sasl.mechanism", mechanism));
        String credentials = " required username=\"%s\" password=\"%s\"";
        String entry = switch (mechanism) {
            case "PLAIN" -> "plain.PlainLoginModule" + credentials;
            case "DELEGATION" -> {
                options.put("sasl.mechanism", "SCRAM-SHA-256");
                yield "scram.ScramLoginModule" + credentials + " tokenauth=true";
            }
            case "OAUTHBEARER" -> {
                options.put("sasl.login.callback.handler.class",
                    PACKAGE + "oauthbearer.OAuthBearerLoginCallbackHandler");
                options.put("sasl.oauthbearer.token.endpoint.url", tokenUrl);
                // The defaults are for tokens that last minutes.
                options.put("sasl.login.refresh.window.factor", "0.5");
                options.put("sasl.login.refresh.min.period.seconds", "0");
                options.put("sasl.login.refresh.buffer.seconds", "0");
                yield "oauthbearer.OAuthBearerLoginModule required clientId=\"%s\" clientSecret=\"%s\""
                    + " ssl.truststore.type=PEM ssl.truststore.location=\"" + authority + "\"";
            }
            case "UNSECURED" -> {
                options.put("sasl.mechanism", "OAUTHBEARER");
                yield "oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"%s\""
                    + " unsecuredLoginStringClaim_scope=\"%s\"";
            }
            default -> "scram.ScramLoginModule" + credentials;
        };
        options.put("sasl.jaas.config", PACKAGE + entry.formatted(user, password) + ";");
        return options;
    }

    private static void run(boolean writes, String topic, Map<String, Object> options) {
        try {
            if (writes) {
                try (var producer = new KafkaProducer<>(options, new StringSerializer(), new StringSerializer())) {
                    producer.send(new ProducerRecord<>(topic, topic)).get();
                }
            }
            read(writes, topic, options);
        } catch (ExecutionException error) {
            System.out.println(topic + " failed " + error.getCause());
        } catch (KafkaException | InterruptedException error) {
            System.out.println(topic + " failed " + error + ", because of " + error.getCause());
        }
    }

    private static void read(boolean onlyOne, String topic, Map<String, Object> options) throws InterruptedException {
        options.put("fetch.max.wait.ms", "200");
        try (var consumer = new KafkaConsumer<>(options, new StringDeserializer(), new StringDeserializer())) {
            TopicPartition partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            while (!onlyOne || consumer.position(partition) == 0) {
                try {
                    for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofSeconds(1))) {
                        System.out.println(topic + " read " + record.value());
                    }
                } catch (AuthenticationException error) {
                    System.out.println(topic + " failed " + error);
                    // The consumer throws the same error at once until it connects again.
                    Thread.sleep(200);
                }
            }
        }
    }
}
