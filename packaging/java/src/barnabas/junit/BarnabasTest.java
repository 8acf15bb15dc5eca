package barnabas.junit;

import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Gives each test a new Kafka cluster, as a parameter of the type {@link Barnabas}.
 *
 * <p>Tests share the cluster of a Spring application, of a constructor or of a {@code @BeforeAll} method. They then run
 * one at a time, and the records are reset between them.
 */
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
@Inherited
@ExtendWith(AnnotationExtension.class)
public @interface BarnabasTest {
    /** The number of brokers. */
    int nodes() default 1;

    /** The id of the first broker. */
    int firstNodeId() default 1;

    /** Each is {@code name} or {@code name:partitions}. */
    String[] topics() default {};

    /** The path of a YAML file with topics, users and schemas. */
    String resources() default "";

    /** Options of the brokers, each as {@code name=value}. */
    String[] options() default {};

    /** What is reset between tests that share the cluster. */
    Reset reset() default Reset.RECORDS;

    /** Topics that keep their records when the others are reset. */
    String[] keepTopics() default {};
}
