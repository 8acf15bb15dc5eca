package barnabas.junit;

import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.DynamicTestInvocationContext;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.TestWatcher;
import org.opentest4j.TestAbortedException;

/**
 * Gives each JUnit test its turn on a cluster, and prints the log and the report after a failure.
 *
 * <p>JUnit calls these methods outside of a test's time limit, so a turn also ends if the test's thread never returns.
 */
abstract class TurnCallbacks
    implements BeforeEachCallback, AfterTestExecutionCallback, AfterEachCallback, AfterAllCallback, InvocationInterceptor,
        TestWatcher {

    /** The ids of tests whose report is printed. A test's store is already closed when {@link #testFailed} is called. */
    private final Set<String> explainedTests = ConcurrentHashMap.newKeySet();

    /** Returns the cluster that a test shares with others. */
    abstract Optional<Barnabas> sharedCluster(ExtensionContext test);

    /** Returns the cluster of a class, and starts none. */
    abstract Optional<Barnabas> runningCluster(ExtensionContext container);

    @Override
    public void beforeEach(ExtensionContext test) {
        // A test whose constructor got a cluster for that test alone has its turn already.
        if (store(test).get(TestTurn.class) == null) {
            sharedCluster(test)
                .ifPresent(it -> store(test).put(TestTurn.class, it.beginTest(Lease.Kind.TEST_OF_CLASS)));
        }
    }

    /** Runs before the {@code @AfterEach} methods, which may close the clients that the report should show. */
    @Override
    public void afterTestExecution(ExtensionContext test) {
        if (hasFailed(test) && store(test).get(TestTurn.class) instanceof TestTurn turn) {
            // With @DirtiesContext, Spring may have replaced the cluster since the turn began.
            turn.explainFailure(runningCluster(test).orElse(turn.cluster()));
        }
    }

    /** The failure of a dynamic test is none of its factory, which has the turn. */
    @Override
    public void interceptDynamicTest(Invocation<Void> invocation, DynamicTestInvocationContext dynamic, ExtensionContext test)
        throws Throwable {
        try {
            invocation.proceed();
        } catch (Throwable failure) {
            if (!(failure instanceof TestAbortedException) && store(test).get(TestTurn.class) instanceof TestTurn turn) {
                turn.explainFailure(turn.cluster());
            }
            throw failure;
        }
    }

    @Override
    public void afterEach(ExtensionContext test) {
        if (store(test).remove(TestTurn.class) instanceof TestTurn turn) {
            turn.end(hasFailed(test));
            if (hasFailed(test)) {
                explainedTests.add(test.getUniqueId());
            }
        }
    }

    /** A class fails only by its own set-up or clean-up, not by its tests. */
    @Override
    public void afterAll(ExtensionContext container) {
        if (hasFailed(container)) {
            runningCluster(container).ifPresent(it -> it.printLogAndReport(0));
        }
    }

    /** Explains a failure outside of a turn, as in a constructor or in the start of a Spring application. */
    @Override
    public void testFailed(ExtensionContext test, Throwable cause) {
        if (!explainedTests.remove(test.getUniqueId())) {
            test.getParent().flatMap(this::runningCluster).ifPresent(it -> it.printLogAndReport(0));
        }
    }

    final ExtensionContext.Store store(ExtensionContext context) {
        return context.getStore(ExtensionContext.Namespace.create(this));
    }

    private static boolean hasFailed(ExtensionContext context) {
        return context.getExecutionException().filter(it -> !(it instanceof TestAbortedException)).isPresent();
    }
}
