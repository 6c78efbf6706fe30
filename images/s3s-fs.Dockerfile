# The S3 server for the restore test on kind (e2e/kind.sh). Not part of the product.
FROM scratch
COPY . /
USER 10001:10001
ENTRYPOINT ["/usr/local/bin/s3s-fs"]
