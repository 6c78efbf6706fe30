# Contains only the operator and its shared libraries. images/build.sh prepares the build context from a
# release build: `make images`, or with a registry of your own `make push IMAGE_PREFIX=registry.example/dunlin`. This file by itself
# builds nothing; images/Dockerfile does, from source.
FROM scratch
COPY . /
USER 10001:10001
ENTRYPOINT ["/usr/local/bin/mqtt-operator"]
CMD ["run"]
