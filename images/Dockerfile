# The image of the broker and the operator: their programs, the libraries these name, and nothing else. No shell, not root.
#
#   docker buildx build --platform linux/amd64,linux/arm64 -f images/Dockerfile -t REGISTRY/weir:TAG --push .
#
# `--target bridge -t REGISTRY/weir-bridge:TAG` builds the image of weir-bridge instead, which alone has OpenSSL, for Kafka.
#
# `--target nats` builds the variant that replaces the image `nats`: the broker under that name, with BusyBox, as root.
#
# The same images without Docker: images/build. It reads its settings from the `scratch` stages of this file.
FROM rust:1.100-bookworm AS build-bridge
WORKDIR /weir
COPY . .
RUN release/compile weir-bridge
RUN images/rootfs /rootfs target/dist/weir-bridge

FROM scratch AS bridge
COPY --from=build-bridge /rootfs/ /
ENV PATH=/usr/bin
USER 65532:65532
EXPOSE 8080 9090
ENTRYPOINT ["/usr/bin/weir-bridge"]

FROM rust:1.100-bookworm AS build
WORKDIR /weir
COPY . .
RUN release/compile weir-server weir-operator
RUN images/rootfs /rootfs target/dist/weir-server target/dist/weir-operator

FROM build AS build-nats
RUN apt-get update && apt-get install --yes --no-install-recommends busybox-static
RUN images/nats/rootfs /rootfs-nats target/dist/weir-server

FROM scratch AS nats
COPY --from=build-nats /rootfs-nats/ /
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
EXPOSE 4222 6222 8222
CMD ["nats-server", "--config", "/etc/nats/nats-server.conf"]
ENTRYPOINT ["docker-entrypoint.sh"]

FROM scratch AS weir
COPY --from=build /rootfs/ /
ENV PATH=/usr/bin
USER 65532:65532
EXPOSE 4222 6222 8222
ENTRYPOINT ["/usr/bin/weir-server"]
