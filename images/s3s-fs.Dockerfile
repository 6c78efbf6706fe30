# The S3 server of the restore drill on kind (e2e/kind.sh). It is no part of the product.
FROM scratch
COPY . /
USER 10001:10001
ENTRYPOINT ["/usr/local/bin/s3s-fs"]
