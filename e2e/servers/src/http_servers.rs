//! Servers with a plain HTTP API: InfluxDB, ClickHouse and an OCI registry.

use rustix::process::Signal;
use test_kit::{has, program};

use crate::server::{Server, Site, run};

/// One of these servers. Each constructor returns `None` if the server or `curl` is not installed.
pub struct HttpServer(Server);

impl HttpServer {
    fn start(
        name: &str,
        arguments: &str,
        ready: &'static str,
        config: impl FnOnce(u16) -> String,
    ) -> Option<Self> {
        let (serve, site) = (program(name).filter(|_| has(&["curl"]))?, Site::new());
        site.write(arguments.rsplit(' ').next()?, &config(site.port));
        let serve = site.command(serve, arguments);
        Some(Self(site.serve(serve, ready, Signal::KILL)))
    }

    /// InfluxDB 1.x without authentication.
    pub fn influxdb() -> Option<Self> {
        Self::start("influxd", "-config influxdb.conf", "Listening for signals", |port| {
            format!(
                "reporting-disabled = true\nbind-address = '127.0.0.1:0'\n[meta]\ndir = 'meta'\n[data]\n\
                 dir = 'data'\nwal-dir = 'wal'\n[http]\nbind-address = '127.0.0.1:{port}'\n"
            )
        })
    }

    /// ClickHouse with a passwordless default user.
    pub fn clickhouse() -> Option<Self> {
        Self::start(
            "clickhouse-server",
            "--config-file ./config.xml",
            "Ready for connections",
            |port| {
                format!(
                    "<yandex><logger><console>1</console></logger><listen_host>127.0.0.1</listen_host>\
                 <http_port>{port}</http_port><path>./</path><timezone>UTC</timezone>\
                 <mark_cache_size>5368709120</mark_cache_size><profiles><default/></profiles>\
                 <quotas><default/></quotas><users><default><password/><profile>default</profile>\
                 <quota>default</quota><networks><ip>127.0.0.1</ip></networks></default></users></yandex>"
                )
            },
        )
    }

    /// The CNCF Distribution registry, without authentication.
    pub fn registry() -> Option<Self> {
        Self::start("docker-registry", "serve registry.yaml", "listening on", |port| {
            format!(
                "version: 0.1\nstorage: {{inmemory: {{}}}}\nhttp: {{addr: '127.0.0.1:{port}'}}\n"
            )
        })
    }

    /// Its host and port.
    pub fn address(&self) -> String {
        self.0.address().to_string()
    }

    /// Sends a request with these options of `curl`, and returns the response.
    pub fn ask(&self, path: &str, options: &str, body: &str) -> String {
        let arguments = format!("-sS --noproxy * --fail-with-body http://{}{path}", self.address());
        run(self.0.site.command("curl", &arguments).args(options.split(' ')), body)
    }
}
