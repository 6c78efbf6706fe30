//! Apache Kafka with one node. `e2e/tools.sh` fetches its jars.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

use rustix::process::Signal;
use test_kit::{free_port, program, tool};

use crate::server::{Server, Site, run};
use crate::{PASSWORD, Proxy, USER};

/// Java's options for a quick start.
const QUICK: &str = "-Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC";

/// Kafka, which creates a topic with three partitions at its first use. [`Server::port`] has
/// neither TLS nor a login.
pub struct Kafka {
    /// The process.
    pub server: Server,
    /// A proxy to the server, without TLS or authentication. Kafka advertises it to its clients.
    pub link: Proxy,
}

impl Kafka {
    /// Starts the server; `None` if Java, `kcat` or the jars are missing.
    pub fn start() -> Option<Self> {
        Self::start_with(QUICK, "")
    }

    /// The same with these options of Java, and further lines of settings.
    pub fn start_with(options: &str, more: &str) -> Option<Self> {
        let (java, kcat, jars) = (program("java"), program("kcat"), tool("kafka"));
        let (_, _, _, site) = (java?, kcat?, jars?, Site::new());
        let read = |name| fs::read_to_string(site.path(name)).expect("own file");
        site.write("store.pem", &(read("key.pem") + &read("cert.pem")));
        let relayed = free_port();
        let link = Proxy::start(&format!("127.0.0.1:{relayed}"));
        let settings = format!(
            include_str!("kafka.properties"),
            plain = site.port,
            secure = site.tls_port,
            controller = free_port(),
            relayed = relayed,
            link = link.address(),
            user = USER,
            password = PASSWORD,
        );
        site.write("kafka.properties", &(settings + more));
        format(&site, "ZHVubGluLXRlc3Qta2Fmaw");
        let serve = run_java(&site, options, "kafka.Kafka kafka.properties");
        // Kafka has no logger among these jars. It opens its port when it is ready.
        Some(Self { server: site.serve(serve, "", Signal::KILL), link })
    }

    /// Starts an empty cluster with another id on the same ports.
    pub fn replace(&mut self) {
        self.server.kill();
        fs::remove_dir_all(self.server.site.path("data")).expect("own folder");
        format(&self.server.site, "ZHVubGluLW5leHQta2Fmaw");
        self.server.restart();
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

fn run_java(site: &Site, options: &str, arguments: &str) -> Command {
    let (java, jars) = program("java").zip(tool("kafka")).expect("found at the start");
    let mut command = site.command(java, &format!("{options} {arguments}"));
    command.env("CLASSPATH", jars.join("*"));
    command
}

fn format(site: &Site, cluster_id: &str) {
    let arguments = format!(
        "kafka.tools.StorageTool format -t {cluster_id} -c kafka.properties
         -S SCRAM-SHA-256=[name={USER},password={PASSWORD}]
         -S SCRAM-SHA-512=[name={USER},password={PASSWORD}]"
    );
    run(&mut run_java(site, QUICK, &arguments), "");
}

/// Administers a Kafka server at an address without TLS. A tool would take long to start.
pub struct KafkaAdmin(pub String);

impl KafkaAdmin {
    const ONE: [u8; 4] = 1_i32.to_be_bytes();

    /// Creates a topic with one partition.
    pub fn create_topic(&self, name: &str) {
        let (replicas, no_options, timeout) = ([0, 1], [0; 8], 30_000_i32.to_be_bytes());
        let topic = [&text(name)[..], &Self::ONE, &replicas, &no_options].concat();
        let answer = self.ask((19, 2), &[&Self::ONE, &topic, &timeout, &[0]]);
        assert!(answer.ends_with(&[0, 0, 0xff, 0xff]), "CreateTopics failed: {answer:?}");
    }

    /// The number of records in a topic's first partition; `None` until that has a leader.
    pub fn count(&self, topic: &str) -> Option<u64> {
        self.offset_at(topic, -1)
    }

    /// Looks up the first record from a time in Unix milliseconds, and fetches its batch. Returns the
    /// bytes of the answer; `None` if there is no such record.
    pub fn fetch_from(&self, topic: &str, millis: i64) -> Option<usize> {
        let offset = self.offset_at(topic, millis)?.to_be_bytes();
        let (no_replica, no_wait, first) = ([0xff; 4], [0; 4], [0; 4]);
        // Kafka gives one whole batch, however small the limits are.
        let limits = [&no_replica[..], &no_wait, &Self::ONE, &Self::ONE, &[0]].concat();
        let partition = [&first[..], &offset, &Self::ONE].concat();
        Some(self.ask((1, 4), &[&limits, &Self::ONE, &text(topic), &Self::ONE, &partition]).len())
    }

    /// The time -1 stands for the end.
    fn offset_at(&self, topic: &str, millis: i64) -> Option<u64> {
        let (no_replica, first, time) = ([0xff; 4], [0; 4], millis.to_be_bytes());
        let list_offsets = [&no_replica[..], &Self::ONE, &text(topic), &Self::ONE, &first, &time];
        i64::from_be_bytes(*self.ask((2, 1), &list_offsets).last_chunk()?).try_into().ok()
    }

    /// Sets the producer quota of a client ID, in bytes per second.
    pub fn set_quota(&self, client_id: &str, bytes: u32) {
        let entity = [&Self::ONE[..], &text("client-id"), &text(client_id)].concat();
        let quota = [&text("producer_byte_rate")[..], &f64::from(bytes).to_be_bytes()].concat();
        let answer = self.ask((49, 0), &[&Self::ONE, &entity, &Self::ONE, &quota, &[0, 0]]);
        assert_eq!(answer[12..14], [0, 0], "AlterClientQuotas failed: {answer:?}");
    }

    fn ask(&self, (key, version): (u8, u8), fields: &[&[u8]]) -> Vec<u8> {
        let request =
            [&[0, key, 0, version][..], &Self::ONE, &text("tests"), &fields.concat()].concat();
        let mut stream = TcpStream::connect(&self.0).expect("a running server");
        let frame = [&(request.len() as u32).to_be_bytes()[..], &request].concat();
        let mut length = [0; 4];
        stream.write_all(&frame).and_then(|()| stream.read_exact(&mut length)).expect("an answer");
        let mut answer = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut answer).expect("a whole answer");
        answer
    }
}

fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}
