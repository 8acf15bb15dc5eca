//! The protocol tests, by subject. They form one program, because each further one is compiled and
//! linked on its own.

mod administration;
mod clients;
mod clusters;
mod console;
mod containers;
mod costs;
mod dev;
mod groups;
mod installation;
mod kubernetes;
mod manual;
mod monitoring;
mod newer;
mod operations;
mod procedures;
mod queues;
mod registry;
mod remote_operations;
mod remote_s3;
mod requests;
mod security;
mod shop;
mod storage;
mod streams;
mod tiered;
mod tools;
mod transactions;
