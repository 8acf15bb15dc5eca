# Builds an image of Barnabas from this source, which takes the place of apache/kafka and of
# confluentinc/cp-kafka in a single-node setup.
#
#   docker build -f docker/Dockerfile -t barnabas .
#   docker run -p 9092:9092 -v barnabas-data:/var/lib/barnabas barnabas
#
# scripts/image creates the same image from a local build and without a registry.

ARG BUILD_IMAGE=rust:1.100-bookworm

FROM ${BUILD_IMAGE} AS build
RUN apt-get update \
 && apt-get install -y --no-install-recommends busybox-static bash-static ca-certificates \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
# The context has no repository, so `barnabas --version` gets its commit from this argument.
ARG BARNABAS_COMMIT
# A static binary needs no files of a distribution. The explicit target keeps build scripts dynamic.
RUN target=$(rustc -vV | sed -n 's/^host: //p') \
 && cargo build --config "target.$target.rustflags=['-Ctarget-feature=+crt-static']" \
    --profile dist --locked --package barnabas --bin barnabas --target "$target" \
 && docker/make-rootfs "target/$target/dist/barnabas" /rootfs

# scripts/image reads the instructions below, each on a line of its own.
FROM scratch
COPY --from=build --chown=1000:0 /rootfs /
ENV PATH=/usr/local/bin:/usr/bin:/usr/sbin:/opt/kafka/bin
ENV KAFKA_HOME=/opt/kafka
USER appuser
WORKDIR /home/appuser
VOLUME /var/lib/barnabas
EXPOSE 9092
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s CMD ["/etc/kafka/docker/health"]
ENTRYPOINT ["/etc/kafka/docker/entrypoint"]
CMD ["/etc/kafka/docker/run"]
