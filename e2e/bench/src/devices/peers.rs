//! Starts RabbitMQ and HiveMQ on loopback. `e2e/tools.sh peers` fetches them.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use test_kit::{DEADLINE, Process, free_address, free_port, tool, within};

/// A running broker and its MQTT address.
pub(super) type Node = (Process, SocketAddr);

/// Starts three RabbitMQ nodes that keep persistent sessions in quorum queues. Also returns their
/// port mapper.
pub(super) fn rabbitmq(dir: &Path) -> Result<(Vec<Node>, Process)> {
    let prefix = tool("rabbitmq").context("run `e2e/tools.sh peers` for RabbitMQ")?.join("env");
    let path = format!("{}:{}", prefix.join("bin").display(), std::env::var("PATH")?);
    let mapper_port = free_port().to_string();
    let command = |program: &str| {
        let mut command = Command::new(prefix.join(program));
        command.envs([("PATH", &*path), ("LANG", "C.UTF-8")]).env("HOME", dir);
        command.envs([("ERL_EPMD_ADDRESS", "127.0.0.1"), ("ERL_EPMD_PORT", &mapper_port)]);
        command
    };
    let mapper = Process::spawn(&mut command("bin/epmd"))?;
    fs::write(dir.join("plugins"), "[rabbitmq_mqtt].")?;
    let start = |name: &str| {
        let (address, conf) = (free_address(), dir.join(format!("{name}.conf")));
        let settings = [
            ("cluster_formation.peer_discovery_backend", "classic_config"),
            ("cluster_formation.classic_config.nodes.1", "a@localhost"),
            ("distribution.listener.interface", "127.0.0.1"),
            ("listeners.tcp", "none"),
            ("log.file", "false"),
            ("mqtt.durable_queue_type", "quorum"),
            ("mqtt.listeners.tcp.default", &address.to_string()),
            ("mqtt.prefetch", "1000"),
        ];
        fs::write(&conf, settings.map(|(key, value)| format!("{key} = {value}\n")).concat())?;
        let mut server = command("lib/rabbitmq/sbin/rabbitmq-server");
        // The script then replaces itself with the server, instead of starting it as a child.
        server.env("RUNNING_UNDER_SYSTEMD", "1");
        server.env("RABBITMQ_NODENAME", format!("{name}@localhost"));
        server.env("RABBITMQ_DIST_PORT", free_port().to_string()).env("RABBITMQ_CONFIG_FILE", conf);
        server.env("RABBITMQ_ENABLED_PLUGINS_FILE", dir.join("plugins"));
        server.envs([("RABBITMQ_MNESIA_BASE", dir), ("RABBITMQ_LOG_BASE", dir)]);
        let mut process = Process::logged(&mut server, &dir.join(format!("{name}.out")))?;
        process
            .until(within(DEADLINE), "RabbitMQ starts", |it| it.printed().contains("completed"))?;
        Ok((process, address))
    };
    Ok((["a", "b", "c"].into_iter().map(start).collect::<Result<_>>()?, mapper))
}

/// The embedded distribution has no extension that admits clients, so this program does.
const HIVEMQ_MAIN: &str = "import com.hivemq.configuration.service.InternalConfigurations;
class Main {
    public static void main(String[] arguments) throws Exception {
        InternalConfigurations.AUTH_DENY_UNAUTHENTICATED_CONNECTIONS.set(false);
        com.hivemq.HiveMQServer.main(arguments);
    }
}";

/// Starts HiveMQ Community Edition with its default persistence, and without usage statistics.
pub(super) fn hivemq(dir: &Path) -> Result<Node> {
    let jars = tool("hivemq_server").context("run `e2e/tools.sh peers` for HiveMQ")?;
    let address = free_address();
    ["conf", "extensions"].iter().try_for_each(|name| fs::create_dir(dir.join(name)))?;
    let config = format!(
        "<hivemq><anonymous-usage-statistics><enabled>false</enabled></anonymous-usage-statistics>\
         <listeners><tcp-listener><bind-address>{}</bind-address><port>{}</port></tcp-listener></listeners></hivemq>",
        address.ip(),
        address.port()
    );
    fs::write(dir.join("conf/config.xml"), config)?;
    fs::write(dir.join("Main.java"), HIVEMQ_MAIN)?;
    let mut java = Command::new("java");
    java.current_dir(dir).env("HIVEMQ_HOME", dir).env("CLASSPATH", jars.join("*"));
    let packages = ["java.lang", "java.nio", "sun.nio.ch", "jdk.internal.misc"];
    java.args(packages.map(|it| format!("--add-opens=java.base/{it}=ALL-UNNAMED")));
    java.arg("--add-opens=jdk.management/com.sun.management.internal=ALL-UNNAMED");
    java.arg(format!("-Djava.io.tmpdir={}", dir.display())).arg("Main.java");
    let mut process = Process::logged(&mut java, &dir.join("out"))?;
    process.until_listening(address)?;
    Ok((process, address))
}
