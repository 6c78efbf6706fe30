//! Apache Kafka with one node. `e2e/tools.sh` fetches its jars.

use std::fs;

use rustix::process::Signal;
use test_kit::{free_port, program, tool};

use crate::server::{Server, Site, run};
use crate::{PASSWORD, USER};

/// Kafka, which creates a topic with three partitions at its first use. [`Server::port`] has
/// neither TLS nor a login.
pub struct Kafka {
    /// The process.
    pub server: Server,
}

impl Kafka {
    /// Starts the server; `None` if Java, `kcat` or the jars are missing.
    pub fn start() -> Option<Self> {
        let (java, kcat, jars) = (program("java"), program("kcat"), tool("kafka"));
        let (java, _, jars, site) = (java?, kcat?, jars?, Site::new());
        let read = |name| fs::read_to_string(site.path(name)).expect("own file");
        site.write("store.pem", &(read("key.pem") + &read("cert.pem")));
        let settings = format!(
            include_str!("kafka.properties"),
            plain = site.port,
            secure = site.tls_port,
            controller = free_port(),
            user = USER,
            password = PASSWORD,
        );
        site.write("kafka.properties", &settings);
        let java = |arguments: &str| {
            let quick = format!("-Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC {arguments}");
            let mut command = site.command(&java, &quick);
            command.env("CLASSPATH", jars.join("*"));
            command
        };
        let format = format!(
            "kafka.tools.StorageTool format -t ZHVubGluLXRlc3Qta2Fmaw -c kafka.properties
             -S SCRAM-SHA-256=[name={USER},password={PASSWORD}]
             -S SCRAM-SHA-512=[name={USER},password={PASSWORD}]"
        );
        run(&mut java(&format), "");
        let serve = java("kafka.Kafka kafka.properties");
        // Kafka has no logger among these jars. It opens its port when it is ready.
        Some(Self { server: site.serve(serve, "", Signal::KILL) })
    }

    /// The address with TLS, where [`USER`] logs in by PLAIN or SCRAM.
    pub fn secure_address(&self) -> String {
        format!("127.0.0.1:{}", self.server.site.tls_port)
    }

    /// The records of a topic in a format of `kcat`, such as `%k %s`. A missing topic has none.
    pub fn read(&self, topic: &str, format: &str) -> Vec<String> {
        let address = self.server.address();
        let arguments = format!("-Ceq -b {address} -t {topic} -X fetch.wait.max.ms=10 -f");
        let mut kcat = self.server.site.command("kcat", &arguments);
        let output = kcat.arg(format!("{format}\n")).output().expect("kcat");
        String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
    }

    /// Writes one record for each line `key:value`, to the partition that Java's client chooses.
    pub fn write(&self, topic: &str, lines: &str) {
        let address = self.server.address();
        let arguments = format!("-P -b {address} -t {topic} -K : -X partitioner=murmur2");
        run(&mut self.server.site.command("kcat", &arguments), lines);
    }
}
