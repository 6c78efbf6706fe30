/* device PORT VERSION FRAGMENT_CODE BYTES: a TLS 1.VERSION client with wolfSSL or Mbed TLS.
 * It sends its standard input, reads BYTES of plaintext, and prints the records that it received. */
#include <arpa/inet.h>
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

static int tcp;

static int receive(void *unused, unsigned char *bytes, size_t size) {
    int count = read(tcp, bytes, size);
    assert(count > 0);
    return fwrite(bytes, 1, count, stdout);
}

#ifdef USE_wolfssl
#include <wolfssl/options.h>
#include <wolfssl/ssl.h>
#define tls_read wolfSSL_read
#define tls_write wolfSSL_write

static int on_receive(WOLFSSL *tls, char *bytes, int size, void *unused) {
    return receive(unused, (unsigned char *)bytes, size);
}

static void *handshake(int version, int fragment) {
    wolfSSL_Init();
    WOLFSSL_CTX *config = wolfSSL_CTX_new(version == 3 ? wolfTLSv1_3_client_method() : wolfTLSv1_2_client_method());
    wolfSSL_CTX_load_verify_locations(config, "ca.crt", NULL);
    wolfSSL_CTX_use_certificate_file(config, "pump.crt", WOLFSSL_FILETYPE_PEM);
    wolfSSL_CTX_use_PrivateKey_file(config, "pump.key", WOLFSSL_FILETYPE_PEM);
    wolfSSL_CTX_SetIORecv(config, on_receive);
    WOLFSSL *tls = wolfSSL_new(config);
    if (fragment) {
        wolfSSL_UseMaxFragment(tls, fragment);
        /* This also changes the order of the extensions. */
        wolfSSL_UseKeyShare(tls, WOLFSSL_ECC_X25519);
    }
    wolfSSL_set_fd(tls, tcp);
    return wolfSSL_connect(tls) == WOLFSSL_SUCCESS ? tls : NULL;
}
#else
#include <mbedtls/ssl.h>
#include <mbedtls/version.h>
#define tls_read mbedtls_ssl_read
#define tls_write mbedtls_ssl_write

static int transmit(void *unused, const unsigned char *bytes, size_t size) { return write(tcp, bytes, size); }
static int randomize(void *unused, unsigned char *bytes, size_t size) { return getrandom(bytes, size, 0) < 0; }

static void *handshake(int version, int fragment) {
    static mbedtls_ssl_context tls;
    static mbedtls_ssl_config config;
    static mbedtls_x509_crt ca, own;
    static mbedtls_pk_context key;
    mbedtls_x509_crt_parse_file(&ca, "ca.crt");
    mbedtls_x509_crt_parse_file(&own, "pump.crt");
#if MBEDTLS_VERSION_MAJOR < 3
    mbedtls_pk_parse_keyfile(&key, "pump.key", NULL);
#else
    mbedtls_pk_parse_keyfile(&key, "pump.key", NULL, randomize, NULL);
#endif
    mbedtls_ssl_config_defaults(&config, MBEDTLS_SSL_IS_CLIENT, MBEDTLS_SSL_TRANSPORT_STREAM, MBEDTLS_SSL_PRESET_DEFAULT);
    mbedtls_ssl_conf_max_version(&config, 3, version + 1);
    mbedtls_ssl_conf_rng(&config, randomize, NULL);
    mbedtls_ssl_conf_ca_chain(&config, &ca, NULL);
    mbedtls_ssl_conf_own_cert(&config, &own, &key);
    mbedtls_ssl_conf_max_frag_len(&config, fragment);
    mbedtls_ssl_setup(&tls, &config);
    mbedtls_ssl_set_hostname(&tls, "localhost");
    mbedtls_ssl_set_bio(&tls, NULL, transmit, receive, NULL);
    return mbedtls_ssl_handshake(&tls) == 0 ? &tls : NULL;
}
#endif

int main(int argc, char **argv) {
    struct sockaddr_in broker = {AF_INET, htons(atoi(argv[1])), {htonl(INADDR_LOOPBACK)}};
    unsigned char bytes[512];
    int count;
    alarm(60);
    tcp = socket(AF_INET, SOCK_STREAM, 0);
    assert(connect(tcp, (struct sockaddr *)&broker, sizeof broker) == 0);
    void *tls = handshake(atoi(argv[2]), atoi(argv[3]));
    assert(tls);
    while ((count = read(0, bytes, sizeof bytes)) > 0) assert(tls_write(tls, bytes, count) == count);
    for (int left = atoi(argv[4]); left > 0; left -= count) assert((count = tls_read(tls, bytes, sizeof bytes)) > 0);
}
