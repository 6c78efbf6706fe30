//! `extension test`: runs a module in-process on the broker's extension host, with no network.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Error, Result, bail, ensure};
use broker_config::{ExtensionGrants, ExtensionSpec};
use broker_extension::{
    DryRun, Event, Field, Hook, Hooks, Program, Request, Response, Setup, SideEffect, StubEnv,
};
use http::StatusCode;
use jiff::Timestamp;
use serde_json::{Map, Value, json};
use url::{Position, Url};

use super::outcome::{Exchange, Outcome};
use super::sample::{Sample, SampleArgs, parse_key_value};
use super::source::Source;
use crate::ctl::pub_sub::read_file;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct TestArgs {
    /// The .wasm file [default: the module specified in --file].
    #[arg(required_unless_present = "file")]
    module: Option<PathBuf>,
    /// Take topics, settings, secrets, grants and limits from a manifest file or directory, or from a broker's .toml file. May be repeated. Without one, everything is granted.
    #[arg(short, long)]
    file: Vec<PathBuf>,
    /// The extension name, if the file defines several.
    #[arg(long, requires = "file")]
    name: Option<String>,
    /// The hook that runs after start [default: publish, or the module's only one].
    #[arg(long, value_parser = parse_hook)]
    hook: Option<Hook>,
    /// A setting. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_key_value)]
    setting: Vec<(String, String)>,
    /// A secret. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_key_value)]
    secret: Vec<(String, String)>,
    /// A retained message. May be repeated.
    #[arg(long, value_name = "TOPIC=PAYLOAD", value_parser = parse_key_value)]
    retained: Vec<(String, String)>,
    /// A mock response for URLs with this prefix. No real request is sent. May be repeated.
    #[arg(long, num_args = 3, value_names = ["URL", "STATUS", "BODY"])]
    http: Vec<String>,
    #[command(flatten)]
    sample: SampleArgs,
}

fn parse_hook(name: &str) -> Result<Hook, String> {
    let all = || Hook::ALL.iter().copied().collect::<Hooks>().names().join(", ");
    Hook::from_name(name).ok_or_else(|| format!("the hooks are {}", all()))
}

/// Prints the module's effects. If the module fails, prints its log and returns an error.
pub(super) fn run_test(args: &TestArgs, is_json: bool) -> Result<bool> {
    let files = [&args.module, &args.sample.payload_file].into_iter().flatten().chain(&args.file);
    let stdin = files.filter(|path| path.as_os_str() == "-");
    ensure!(stdin.count() <= 1, "standard input can be read only once: specify a file");
    let responses = parse_mock_responses(&args.http)?;
    let source = match args.file.first() {
        Some(_) => Source::read(&args.file, args.name.as_deref())?,
        None => Source { spec: spec_with_all_grants(&responses), secrets: BTreeMap::new() },
    };
    let path = args.module.as_ref().or(source.spec.file.as_ref());
    let path =
        path.context("the extension's module is not a local file: specify the .wasm file as well")?;
    let module = read_file(path)
        .map_err(|error| anyhow::anyhow!("{error:#}: build the module, or specify its path"))?;
    let loaded = broker_wasm::load(&module).map_err(Error::msg);
    let program = loaded.with_context(|| path.display().to_string())?;
    if !args.file.is_empty() {
        source
            .validate_module(&module, program.hooks())
            .context(crate::manifest_files::format_paths(&args.file))?;
    }
    let Source { mut spec, mut secrets } = source;
    spec.settings.extend(args.setting.iter().cloned());
    secrets
        .extend(args.secret.iter().map(|(name, value)| (name.clone(), value.clone().into_bytes())));
    let sample = Sample::new(&args.sample, select_hook(args.hook, program.hooks())?, &spec)?;
    let retained = args.retained.iter().cloned().collect();
    let now_ms = Timestamp::now().as_millisecond().unsigned_abs();
    let trial = TestRun { program, now_ms, secrets, retained, responses, sample };
    let outcome = trial.run(spec.clone())?;
    let needs = match (args.file.first(), &outcome.run.outcome.result) {
        (None, Ok(_)) => Some(trial.required_grants(&spec, &outcome)?),
        _ => None,
    };
    let is_yes = outcome.to_output(needs)?.print(is_json)?;
    outcome.run.outcome.result.map(|_| is_yes).map_err(|why| Error::msg(why.reveal().to_owned()))
}

fn parse_mock_responses(words: &[String]) -> Result<Vec<(Url, Response)>> {
    let answer = |[url, status, body]: &[String; 3]| -> Result<(Url, Response)> {
        let url = Url::parse(url).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
        let url = url.context("the URL of --http must begin with https:// or http://")?;
        let status: Option<StatusCode> = status.parse().ok();
        let status = status.context("the STATUS of --http must be a number such as 200")?;
        Ok((url, Response { status, body: body.clone().into(), ..Response::default() }))
    };
    words.as_chunks::<3>().0.iter().map(answer).collect()
}

fn spec_with_all_grants(answers: &[(Url, Response)]) -> ExtensionSpec {
    let allow = ExtensionGrants {
        log: true,
        metrics: true,
        attributes: true,
        logins: true,
        disconnect: true,
        publish: vec!["#".to_owned()],
        retained: vec!["#".to_owned()],
        http: answers.iter().map(|(url, _)| url[..Position::AfterPort].to_owned()).collect(),
        store_bytes: 16 << 20,
    };
    ExtensionSpec { name: "test".to_owned(), allow, ..ExtensionSpec::default() }
}

fn select_hook(wanted: Option<Hook>, hooks: Hooks) -> Result<Hook> {
    let others: Vec<_> = hooks.iter().filter(|hook| *hook != Hook::Start).collect();
    let names = hooks.names().join(", ");
    match (wanted, &others[..]) {
        (Some(hook), _) if hooks.has(hook) => Ok(hook),
        (Some(hook), _) => bail!("the module has no hook {hook}, only {names}"),
        _ if hooks.has(Hook::Publish) => Ok(Hook::Publish),
        (_, []) => Ok(Hook::Start),
        (_, [only]) => Ok(*only),
        _ => bail!("the module has the hooks {names}: choose one with --hook"),
    }
}

/// A deterministic test: every run has the same clock and random values.
struct TestRun<'a> {
    program: Arc<dyn Program>,
    now_ms: u64,
    secrets: BTreeMap<String, Vec<u8>>,
    retained: BTreeMap<String, String>,
    responses: Vec<(Url, Response)>,
    sample: Sample<'a>,
}

impl TestRun<'_> {
    /// Starts a new instance, and calls the hook.
    fn run(&self, spec: ExtensionSpec) -> Result<Outcome> {
        let mut world = StubEnv::starting_at(self.now_ms);
        (world.retained, world.requested) = (self.retained.clone(), Some(Default::default()));
        let (world, limits) = (Arc::new(world), spec.limits);
        let setup = Setup::isolated(spec, self.secrets.clone(), Arc::clone(&world));
        let (mut event, mut exchanges) = (self.sample.build_event(), Vec::new());
        let mut fetch = |request: &Request| {
            let scheme = if request.server.has_tls { "https" } else { "http" };
            let url = format!("{scheme}://{}{}", request.server.authority, request.target());
            let found = self.responses.iter().rfind(|(start, _)| url.starts_with(start.as_str()));
            let response = found.map(|(_, response)| response.clone());
            let status = response.as_ref().map(|response| response.status.as_u16());
            let missing = format!("tests send no requests: specify --http {url} STATUS BODY");
            exchanges.push(Exchange { request: request.clone(), url, status });
            response.ok_or(missing)
        };
        let run = DryRun::run(&*self.program, setup, &mut event, &mut fetch).map_err(Error::msg)?;
        if !run.has_started || self.sample.hook == Hook::Start {
            event = Event::new(Hook::Start);
        }
        let retained = world.requested.as_ref().and_then(|it| Some(it.lock().ok()?.clone()));
        Ok(Outcome { run, event, exchanges, retained: retained.unwrap_or_default(), limits })
    }

    /// Computes the `allow` grants needed to reproduce this outcome.
    fn required_grants(
        &self,
        spec: &ExtensionSpec,
        outcome: &Outcome,
    ) -> Result<Map<String, Value>> {
        let seen = outcome.facts()?;
        // Use of these services may be invisible, so deny each and look for the logged denial.
        let misses = |deny: fn(&mut ExtensionGrants)| {
            let mut spec = spec.clone();
            deny(&mut spec.allow);
            self.run(spec).and_then(|other| other.facts()).map(|facts| facts != seen)
        };
        let (mut publish, mut disconnects) = (BTreeSet::<&str>::new(), false);
        for deed in &outcome.run.outcome.side_effects {
            match deed {
                SideEffect::Publish(message) => publish.extend(message.text(Field::Topic)),
                SideEffect::Disconnect(_) => disconnects = true,
            }
        }
        let topic = outcome.event.text(Field::Topic).filter(|_| outcome.is_changed());
        publish
            .extend(topic.filter(|it| self.sample.hook.has_message() && *it != self.sample.topic));
        let servers = outcome.exchanges.iter().map(|it| &it.request.server).map(|server| {
            format!("{}{}", if server.has_tls { "" } else { "http://" }, server.authority)
        });
        let grants = [
            ("log", json!(misses(|allow| allow.log = false)?)),
            ("metrics", json!(!outcome.run.tally.metrics.is_empty())),
            ("attributes", json!(misses(|allow| allow.attributes = false)?)),
            ("logins", json!(matches!(self.sample.hook, Hook::Authenticate | Hook::Authorise))),
            ("disconnect", json!(disconnects)),
            ("publish", json!(publish)),
            ("retained", json!(outcome.retained)),
            ("http", json!(servers.collect::<BTreeSet<_>>())),
            ("store", json!(misses(|allow| allow.store_bytes = 0)?.then_some("1Mi"))),
        ];
        let nothing = [json!(false), json!([]), Value::Null];
        let needed = grants.into_iter().filter(|(_, value)| !nothing.contains(value));
        Ok(needed.map(|(name, value)| (name.to_owned(), value)).collect())
    }
}
