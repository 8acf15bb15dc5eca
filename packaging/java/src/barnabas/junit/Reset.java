package barnabas.junit;

/** What is reset between tests that share a cluster. Nothing is reset before the first one. */
public enum Reset {
    /** Records, lag, open transactions and faults. The tests run one at a time. */
    RECORDS,
    /** Nothing. The tests may run in parallel. */
    NONE,
}
