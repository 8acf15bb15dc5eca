//! SCRAM users and delegation tokens are managed as with Apache Kafka, also in mixed clusters.
//! Clients authenticate with certificates.

mod clusters;
mod nodes;
mod requests;
mod tools;
