# The broker and the libraries it is linked with, on nothing else. images/build.sh prepares the folder that is copied, from a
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
