package barnabas.junit;

import java.util.Arrays;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;

/**
 * Implements {@link BarnabasTest}: starts a cluster for the test or the class that first asks for one.
 *
 * <p>The cluster is in the store of that test or class, which closes it. JUnit may be configured not to do so. A
 * cluster of Spring belongs to its application context, so it is never stored.
 */
final class AnnotationExtension extends TurnCallbacks implements ParameterResolver, BeforeAllCallback {
    /** Settings for the time between tests make sense only if these share a cluster. */
    @Override
    public void beforeAll(ExtensionContext container) {
        BarnabasTest settings = settings(container);
        boolean keepsRecords = settings.reset() == Reset.NONE || settings.keepTopics().length > 0;
        if (keepsRecords && !usesSpring(container)) {
            start(container);
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Barnabas.class
            && !(usesSpring(context) && SpringSupport.injects(parameter, context));
    }

    @Override
    public Barnabas resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return sharedCluster(context).orElseGet(() -> start(context));
    }

    @Override
    public void afterEach(ExtensionContext test) {
        super.afterEach(test);
        closeOwnCluster(test);
    }

    @Override
    public void afterAll(ExtensionContext container) {
        super.afterAll(container);
        closeOwnCluster(container);
    }

    @Override
    Optional<Barnabas> sharedCluster(ExtensionContext context) {
        return usesSpring(context) ? Optional.of(SpringSupport.cluster(context)) : storedCluster(context);
    }

    @Override
    Optional<Barnabas> runningCluster(ExtensionContext container) {
        return usesSpring(container) ? SpringSupport.runningCluster(container) : storedCluster(container);
    }

    private Optional<Barnabas> storedCluster(ExtensionContext context) {
        return Optional.ofNullable(store(context).get(settings(context), Barnabas.class));
    }

    private Barnabas start(ExtensionContext context) {
        BarnabasTest settings = settings(context);
        BarnabasBuilder builder = BarnabasBuilder.of(settings);
        if (context.getTestMethod().isEmpty()) {
            // The constructors of parallel tests ask for the cluster of their class at the same time.
            return store(context).computeIfAbsent(settings, _ -> builder.startShared(), Barnabas.class);
        }
        Barnabas cluster = builder.startForOneTest();
        store(context).put(settings, cluster);
        store(context).put(TestTurn.class, new TestTurn(cluster, 0, null));
        return cluster;
    }

    private void closeOwnCluster(ExtensionContext context) {
        if (store(context).remove(settings(context)) instanceof Barnabas own) {
            own.close();
        }
    }

    private static BarnabasTest settings(ExtensionContext context) {
        return classes(context).flatMap(it -> AnnotationSupport.findAnnotation(it, BarnabasTest.class).stream())
            .findFirst().orElseThrow();
    }

    /** Compares names, because Spring may be missing. */
    private static boolean usesSpring(ExtensionContext context) {
        return classes(context).flatMap(it -> AnnotationSupport.findRepeatableAnnotations(it, ExtendWith.class).stream())
            .flatMap(it -> Arrays.stream(it.value()))
            .anyMatch(it -> it.getName().equals("org.springframework.test.context.junit.jupiter.SpringExtension"));
    }

    /** The class of a test, and those around a nested one. */
    private static Stream<Class<?>> classes(ExtensionContext context) {
        return Stream.iterate(context, Objects::nonNull, it -> it.getParent().orElse(null))
            .flatMap(it -> it.getTestClass().stream());
    }
}
