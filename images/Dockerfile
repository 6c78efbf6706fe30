# Builds both images from source, with Docker but no Rust toolchain. From the repository root:
#   docker build --file images/Dockerfile --target mqtt-broker   --tag registry.example/dunlin/mqtt-broker:0.5.0 .
#   docker build --file images/Dockerfile --target mqtt-operator --tag registry.example/dunlin/mqtt-operator:0.5.0 .
# With a Rust toolchain `make images` and `make push` do the same from the release build, without a base image.
ARG RUST_IMAGE=docker.io/library/rust:1.100.1-bookworm
ARG NODE_IMAGE=docker.io/library/node:26-bookworm-slim
FROM ${NODE_IMAGE} AS console
WORKDIR /src
COPY broker/console .
RUN npm ci --omit=dev --ignore-scripts && npm run build -- --outDir /page

FROM ${RUST_IMAGE} AS build
WORKDIR /src
COPY . .
COPY --from=console /page /page
ENV DUNLIN_CONSOLE_DIR=/page
ARG PROFILE=release
RUN cargo build --locked --workspace --profile $PROFILE --bin mqtt-broker --bin mqtt-operator \
 && images/rootfs.sh target/$PROFILE/mqtt-broker /rootfs/mqtt-broker \
 && images/rootfs.sh target/$PROFILE/mqtt-operator /rootfs/mqtt-operator

FROM scratch AS mqtt-operator
COPY --from=build /rootfs/mqtt-operator /
USER 10001:10001
ENTRYPOINT ["/usr/local/bin/mqtt-operator"]
CMD ["run"]

FROM scratch AS mqtt-broker
COPY --from=build /rootfs/mqtt-broker /
# Overrides the version that the broker reports. It must match the image tag and spec.version.
ARG DUNLIN_VERSION
ENV DUNLIN_VERSION=${DUNLIN_VERSION}
USER 10001:10001
ENTRYPOINT ["/usr/local/bin/mqtt-broker"]
CMD ["run", "--config", "/etc/dunlin/broker.toml"]
