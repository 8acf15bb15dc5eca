package barnabas.junit;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.event.ContextRefreshedEvent;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.test.context.TestContextManager;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/** Gives each application context its own cluster, so that the listeners of cached contexts take no records. */
final class SpringSupport implements ContextCustomizerFactory {
    private static final String BEAN = "barnabas";

    @Override
    public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        BarnabasTest settings = TestContextAnnotationUtils.findMergedAnnotation(test, BarnabasTest.class);
        return settings == null ? null : new Customizer(settings);
    }

    static Barnabas cluster(ExtensionContext context) {
        return SpringExtension.getApplicationContext(context).getBean(BEAN, Barnabas.class);
    }

    /** Does not start the application. */
    static Optional<Barnabas> runningCluster(ExtensionContext context) {
        var test = new TestContextManager(context.getRequiredTestClass()).getTestContext();
        if (!test.hasApplicationContext()) {
            return Optional.empty();
        }
        return Optional.of(test.getApplicationContext().getBean(BEAN, Barnabas.class));
    }

    static boolean injects(ParameterContext parameter, ExtensionContext context) {
        return new SpringExtension().supportsParameter(parameter, context);
    }

    /** Spring reuses a context for tests with equal customizers. */
    private record Customizer(BarnabasTest settings) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
            Barnabas cluster = BarnabasBuilder.of(settings).startShared();
            var lifecycle = new ClusterLifecycle(context, cluster);
            context.addApplicationListener(lifecycle);
            var beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
            // Spring does not close a singleton that is registered in this way. It destroys disposable beans in the reverse
            // order of their registration, so the cluster outlives the application's clients.
            beans.registerSingleton(BEAN, cluster);
            beans.registerDisposableBean(BEAN, lifecycle);
            Map<String, Object> properties = new HashMap<>();
            properties.put("spring.embedded.kafka.brokers", cluster.bootstrapServers());
            properties.put("spring.cloud.stream.kafka.binder.brokers", cluster.bootstrapServers());
            // An address for one kind of client would otherwise lead the test to a real cluster.
            for (String client : List.of("", "consumer.", "producer.", "streams.")) {
                properties.put("spring.kafka." + client + "bootstrap-servers", cluster.bootstrapServers());
                properties.put("spring.kafka." + client + "properties.schema.registry.url", cluster.schemaRegistryUrl());
            }
            context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("barnabas", properties));
        }
    }

    /** Closes the cluster with its context. If the application did not start, it first prints the log and the report. */
    private static final class ClusterLifecycle implements ApplicationListener<ApplicationEvent>, DisposableBean {
        /** Follows a refresh if a runner of Spring Boot fails. Only the name is used, because Spring Boot may be missing. */
        private static final String FAILED_EVENT = "org.springframework.boot.context.event.ApplicationFailedEvent";

        private final ConfigurableApplicationContext context;
        private final Barnabas cluster;
        private volatile boolean hasStarted;

        ClusterLifecycle(ConfigurableApplicationContext context, Barnabas cluster) {
            this.context = context;
            this.cluster = cluster;
        }

        @Override
        public void onApplicationEvent(ApplicationEvent event) {
            if (event instanceof ContextRefreshedEvent && event.getSource() == context) {
                hasStarted = true;
            } else if (event.getClass().getName().equals(FAILED_EVENT)) {
                hasStarted = false;
            }
        }

        @Override
        public void destroy() {
            if (!hasStarted) {
                cluster.printLogAndReport(0);
            }
            cluster.close();
        }
    }
}
