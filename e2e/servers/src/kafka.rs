//! Apache Kafka with one node. Maven fetches its jars once, into the user's cache folder.

use std::fs::{self, File};
use std::path::PathBuf;

use rustix::process::Signal;

use crate::server::{Server, Site, free_port, installed, program, run};
use crate::{PASSWORD, USER};

const VERSION: &str = "4.4.0";

/// Kafka, which creates a topic with three partitions at its first use. [`Server::port`] has
/// neither TLS nor a login.
pub struct Kafka {
    /// The process.
    pub server: Server,
}

impl Kafka {
    /// Starts the server; `None` if Java, `kcat` or the jars are missing.
    pub fn start() -> Option<Self> {
        let (java, _, site) = (program("java")?, program("kcat")?, Site::new());
        let jars = installed("Kafka", jars(&site))?;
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

/// The folder with the jars; `None` if they can't be fetched.
fn jars(site: &Site) -> Option<PathBuf> {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| Some(std::env::home_dir()?.join(".cache")))?;
    let folder = cache.join(format!("dunlin/kafka-{VERSION}"));
    fs::create_dir_all(&folder).ok()?;
    // Tests in several processes may come here at once.
    let lock = File::create(folder.join("lock")).ok()?;
    lock.lock().ok()?;
    if !folder.join("complete").exists() {
        let project = format!(
            "<project><modelVersion>4.0.0</modelVersion>
             <groupId>dunlin</groupId><artifactId>tests</artifactId><version>0</version>
             <dependencies><dependency><groupId>org.apache.kafka</groupId>
             <artifactId>kafka_2.13</artifactId><version>{VERSION}</version>
             </dependency></dependencies></project>"
        );
        site.write("pom.xml", &project);
        let mut maven = site.command(program("mvn")?, "-q -B dependency:copy-dependencies");
        maven.arg(format!("-DoutputDirectory={}", folder.display()));
        maven.status().ok().filter(|status| status.success())?;
        File::create(folder.join("complete")).ok()?;
    }
    Some(folder)
}
