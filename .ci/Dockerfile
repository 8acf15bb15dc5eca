# The image of .ci/in-container: Debian 12, with the toolchains that scripts/install-test-tools requires.

ARG RUST_VERSION

FROM maven:3.10-eclipse-temurin-25 AS java

FROM rust:${RUST_VERSION}-bookworm
# Python uses libraries of its system, so it must come from the same release of Debian.
COPY --from=python:3.15-bookworm /usr/local /usr/local
COPY --from=node:26 /usr/local /usr/local
COPY --from=golang:1.27 /usr/local/go /usr/local/go
COPY --from=java /opt/java/openjdk /opt/java/openjdk
COPY --from=java /usr/share/maven /opt/maven
RUN ldconfig
ENV PATH=/usr/local/go/bin:/opt/java/openjdk/bin:/opt/maven/bin:$PATH
