// Tests with Spring Boot that fail on purpose. Each class has a topic of its own, by which its report can be recognized.

import static org.junit.jupiter.api.Assertions.fail;

import barnabas.junit.Barnabas;
import barnabas.junit.BarnabasExtension;
import barnabas.junit.BarnabasTest;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.ApplicationArguments;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.test.context.SpringBootTest;

abstract class SpringFailureTest {
    @Test
    void fails() {
        fail("on purpose");
    }

    @SpringBootTest(classes = FailingBean.class)
    @BarnabasTest(topics = "of-bean")
    static class InABean extends SpringFailureTest {}

    @SpringBootTest(classes = FailingRunner.class)
    @BarnabasTest(topics = "of-runner")
    static class InARunner extends SpringFailureTest {}

    @SpringBootTest(classes = SoundBean.class)
    @BarnabasTest(topics = "of-before-all")
    static class InBeforeAll extends SpringFailureTest {
        @BeforeAll
        static void failsFirst(@Autowired SoundBean bean) {
            fail("on purpose");
        }
    }

    @SpringBootTest(classes = FailingBean.class)
    static class WithTheExtension extends SpringFailureTest {
        @RegisterExtension
        static final BarnabasExtension turns = new BarnabasExtension(Barnabas.builder().topics("of-extension").start());
    }

    static class SoundBean {}

    static class FailingBean {
        FailingBean() {
            throw new IllegalStateException("on purpose");
        }
    }

    static class FailingRunner implements ApplicationRunner {
        @Override
        public void run(ApplicationArguments arguments) {
            throw new IllegalStateException("on purpose");
        }
    }
}
