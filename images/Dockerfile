# The image of the broker and the operator: their programs, the libraries these name, and nothing else. No shell, not root.
#
#   docker buildx build --platform linux/amd64,linux/arm64 -f images/Dockerfile -t REGISTRY/weir:TAG --push .
#
# The same image without Docker: images/build. It reads its settings from the last stage of this file.
FROM rust:1.95-bookworm AS build
WORKDIR /weir
COPY . .
RUN release/compile weir-server weir-operator
RUN images/rootfs /rootfs target/dist/weir-server target/dist/weir-operator

FROM scratch
COPY --from=build /rootfs/ /
ENV PATH=/usr/bin
USER 65532:65532
EXPOSE 4222 6222 8222
ENTRYPOINT ["/usr/bin/weir-server"]
