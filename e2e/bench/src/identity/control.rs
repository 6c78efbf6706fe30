//! Measures the latency and cost of a `$CONTROL` change, for different numbers of clients.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use broker_policy::PasswordHash;
use serde_json::{Value, json};

use super::{ANSWERS_WITHIN, IdentityArgs, Requester, cpu};
use crate::brokers::until;
use crate::mosquitto;
use crate::output::print_head;
use crate::process::{runtime, settled_cpu, usage};
use crate::tally::Tally;
use crate::target::{Login, Target, Version};

const TOPIC: &str = "$CONTROL/dynamic-security/v1";
const ADMINISTRATOR: &str = "admin";
const PASSWORD: &str = "admin-secret";
const RULES: u32 = 10;
/// Clients that one message creates.
const BATCH: u32 = 250;
/// The minimum number of changes per row, however slow they are.
const CHANGES_MIN: u32 = 4;

pub(super) fn run(args: &IdentityArgs) -> Result<()> {
    print_head(
        &format!(
            "Adding or removing a role's ACL rule; each client has a role with {RULES} rules. The \
             response is sent once the change is enforced."
        ),
        &[
            "brokers",
            "clients",
            "changes",
            "p50, ms",
            "p99, ms",
            "CPU-ms per change, all brokers",
            "MiB resident, first broker",
        ],
    );
    for &clients in &args.clients {
        println!(
            "| Dunlin, three brokers, via a follower | {clients} | {} |",
            in_cluster(args, clients)?
        );
        let document = document(clients)?;
        let alone = |program: &Path| stand_alone(args, program, &document, clients);
        println!(
            "| Dunlin, stand-alone with the JSON file | {clients} | {} |",
            alone(&args.program()?)?
        );
        let left_out = |error| format!("skipped: {error:#} | | | |").replace('\n', " ");
        println!("| Mosquitto | {clients} | {} |", alone(&args.mosquitto).unwrap_or_else(left_out));
    }
    Ok(())
}

fn in_cluster(args: &IdentityArgs, clients: u32) -> Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, document(0)?)?;
    let cluster = args.cluster(3, &format!("[control]\ninitial_document = {:?}\n", file.path()))?;
    let follower = usize::from(cluster.leader(ANSWERS_WITHIN) == Some(0));
    let mut administrator =
        Administrator::connect(cluster.target(follower, false, Version::V5)?)?;
    for first in (0..clients).step_by(BATCH as usize) {
        let create = |number| [("createRole", role(number)), ("createClient", client(number))];
        administrator.send((first..clients.min(first + BATCH)).flat_map(create))?;
    }
    administrator.measure(args, &cluster.pids(), clients)
}

fn stand_alone(
    args: &IdentityArgs,
    program: &Path,
    document: &str,
    clients: u32,
) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("dynamic-security.json");
    std::fs::write(&file, document)?;
    let lines = format!(
        "set_tcp_nodelay true\nplugin {}\nplugin_opt_config_file {}\n",
        args.plugin,
        file.display()
    );
    let broker = mosquitto::start(program, &lines)?;
    let target = Target::anonymous(broker.address, Version::V5);
    Administrator::connect(target)?.measure(args, &[broker.id()], clients)
}

fn rule(acl_type: &str, topic: &str) -> Value {
    json!({"acltype": acl_type, "topic": topic, "allow": true})
}

fn name(number: u32) -> String {
    format!("device-{number}")
}

fn role(number: u32) -> Value {
    let acls = (0..RULES).map(|n| rule("publishClientSend", &format!("fleet/{number}/{n}")));
    json!({"rolename": name(number), "acls": acls.collect::<Vec<_>>()})
}

fn client(number: u32) -> Value {
    json!({"username": name(number), "roles": [{"rolename": name(number)}]})
}

/// The plugin's file, with the administrator and that many clients.
fn document(clients: u32) -> Result<String> {
    let hash = PasswordHash::pbkdf2_sha512(PASSWORD.as_bytes(), &[7; 12], 101)?;
    let mut parts = hash.as_str().rsplit('$');
    let (password, salt) = (parts.next(), parts.next());
    let administrator = json!({
        "username": ADMINISTRATOR, "password": password, "salt": salt, "iterations": 101,
        "roles": [{"rolename": ADMINISTRATOR}],
    });
    let types = ["publishClientSend", "publishClientReceive", "subscribePattern"];
    let acls = types.map(|acl_type| rule(acl_type, "$CONTROL/dynamic-security/#"));
    let permissions = json!({"rolename": ADMINISTRATOR, "acls": acls});
    let more = |entry: fn(u32) -> Value| {
        (0..clients).map(|number| format!(",{}", entry(number))).collect::<String>()
    };
    Ok(format!(
        r#"{{"clients":[{administrator}{}],"roles":[{permissions}{}]}}"#,
        more(client),
        more(role)
    ))
}

struct Administrator {
    client: Requester,
    runtime: tokio::runtime::Runtime,
}

impl Administrator {
    fn connect(target: Target) -> Result<Self> {
        let login = Login { username: ADMINISTRATOR.into(), password: Some(PASSWORD.into()) };
        let target = Target { login: Some(login), ..target };
        let (runtime, answers) = (runtime()?, format!("{TOPIC}/response"));
        let connect = || runtime.block_on(Requester::connect(&target, &answers));
        Ok(Self { client: until("the administrator logs in", connect)?, runtime })
    }

    fn send(&mut self, commands: impl IntoIterator<Item = (&'static str, Value)>) -> Result<()> {
        let commands = commands.into_iter().map(|(name, mut fields)| {
            fields["command"] = name.into();
            fields
        });
        let payload = json!({"commands": commands.collect::<Vec<_>>()}).to_string();
        let answer = self.runtime.block_on(self.client.ask(TOPIC, payload.as_bytes()))?;
        ensure!(!answer.contains("\"error\""), "a command failed: {answer:.300}");
        Ok(())
    }

    /// The cells of a row, from the number of changes on.
    fn measure(&mut self, args: &IdentityArgs, pids: &[u32], clients: u32) -> Result<String> {
        self.runtime.block_on(settled_cpu(pids, Duration::from_secs(10)))?;
        let (before, started, mut tally, mut changes) =
            (cpu(pids)?, Instant::now(), Tally::new()?, 0);
        while changes < CHANGES_MIN || started.elapsed().as_secs() < args.seconds {
            let mut fields = rule("publishClientSend", "fleet/more");
            fields["rolename"] = name(changes / 2 % clients).into();
            let sent = Instant::now();
            self.send([(if changes % 2 == 0 { "addRoleACL" } else { "removeRoleACL" }, fields)])?;
            tally.record(sent.elapsed().as_nanos() as u64);
            changes += 1;
        }
        let cost = (cpu(pids)? - before).as_secs_f64() * 1e3 / f64::from(changes);
        let (p50, p99) = (tally.latency().p50 / 1e3, tally.latency().p99 / 1e3);
        let resident = usage(pids[0])?.resident_bytes >> 20;
        Ok(format!("{changes} | {p50:.2} | {p99:.2} | {cost:.2} | {resident}"))
    }
}
