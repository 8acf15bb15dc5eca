package barnabas.junit;

/** Where a cluster listens. The URL of the schema registry is empty if there is none. */
record Addresses(String bootstrapServers, String controlUrl, String schemaRegistryUrl) {}
