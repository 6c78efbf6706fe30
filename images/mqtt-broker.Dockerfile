# Contains only the broker and its shared libraries. images/build.sh prepares the build context from a
# release build: `make images`, or with a registry of your own `make push IMAGE_PREFIX=registry.example/dunlin`. This file by itself
# builds nothing; images/Dockerfile does, from source.
FROM scratch
COPY . /
# The broker reports this version. It must equal the image's tag, which spec.version names.
ARG DUNLIN_VERSION
ENV DUNLIN_VERSION=${DUNLIN_VERSION}
USER 10001:10001
ENTRYPOINT ["/usr/local/bin/mqtt-broker"]
CMD ["run", "--config", "/etc/dunlin/broker.toml"]
