//! Objects that are generated from the CRDs' schemas, with extreme values. The operator survives all.
//!
//! Rules across fields are not applied, so the API server accepts only some of them.
//! `DUNLIN_OBJECT_SEEDS=100` tries more seeds.

use std::cell::Cell;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;
use std::time::Duration;

use kube::core::cel::{compile_schema, validate_compiled};
use operator_api::kinds::{KINDS, Kind, Namespaced};
use operator_api::{MqttAcl, MqttBackup, MqttCluster, MqttUser, each_declared};
use operator_core::access_control::{Driver, RetrySchedule};
use operator_core::cluster::{ClusterFacts, ValidatedCluster, validate};
use operator_core::kinds::{self, DesiredRecords, Find, Module};
use operator_core::lenient_decode::{DEPTH_MAX, decode, unreadable};
use serde_json::{Value, json};

use super::world::{GROUP, World};

/// A valid `date-time` that a `Timestamp` can't hold.
pub(super) const LAST_SECOND: &str = "9999-12-31T23:59:59Z";
const TIMES: [&str; 3] = ["0001-01-01T00:00:00Z", "9999-12-30T22:00:00Z", LAST_SECOND];
const TEXTS: &str = "a||0|0s|1s|1h|87600h|99999d|18446744073709551615s|9223372036854775807s|\
    99999999999999999999h|64Mi|16777215Ti|999999999999999Ti|1e2147483647|#|${|0 0 30 2 *|\
    0.18446744073709551615.0|18446744073709551615.0.0|a:99999|https://[|mqtt://[";

pub(super) fn nested(depth: usize) -> Value {
    (0..depth).fold(json!(1), |inner, _| Value::from_iter([("a", inner)]))
}

/// A field of a schema, and extreme values that its own rules admit. `0` is the key of a list's item.
pub(crate) struct Field {
    pub(crate) path: Vec<String>,
    pub(crate) values: Vec<Value>,
}

pub(crate) struct Generator {
    pub(crate) kind: &'static Kind,
    pub(crate) schema: Value,
    /// Valid objects to start from, smallest first.
    examples: Vec<Value>,
    pub(crate) fields: Vec<Field>,
}

pub(crate) static GENERATORS: LazyLock<Vec<Generator>> = LazyLock::new(|| {
    let examples = include_str!("../../api/tests/manifests/admitted.yaml");
    let examples: Vec<Value> = serde_yaml::from_str(examples).expect("YAML");
    let mut texts = HashMap::new();
    Vec::from_iter(KINDS.iter().map(|kind| {
        let schema = json!((kind.crd)())["spec"]["versions"][0]["schema"]["openAPIV3Schema"].take();
        let mut examples =
            Vec::from_iter(examples.iter().filter(|it| it["kind"] == kind.name()).cloned());
        examples.sort_by_cached_key(|it| it.to_string().len());
        let fields = fields(&schema, &[], &mut texts);
        Generator { kind, schema, examples, fields }
    }))
});

fn fields(schema: &Value, path: &[String], texts: &mut HashMap<Value, Vec<Value>>) -> Vec<Field> {
    let bound = |name| schema[name].as_f64().unwrap_or_else(|| panic!("{path:?} has no {name}"));
    let values = match schema["type"].as_str() {
        _ if schema["enum"].is_array() => schema["enum"].as_array().cloned().unwrap_or_default(),
        _ if schema["format"] == "date-time" => TIMES.map(Value::from).into(),
        Some("integer") => ["minimum", "maximum"].map(|it| json!(bound(it) as i64)).into(),
        Some("boolean") => vec![json!(false), json!(true)],
        Some("string") => {
            let rules = ["type", "minLength", "maxLength", "x-kubernetes-validations"];
            let rules = rules.into_iter().filter_map(|it| Some((it, schema.get(it)?.clone())));
            texts.entry(rules.collect()).or_insert_with_key(strings).clone()
        }
        Some("array") => {
            let list =
                |it| vec![smallest(&schema["items"]); schema[it].as_u64().unwrap_or(0) as usize];
            vec![list("minItems").into(), list("maxItems").into()]
        }
        Some(_) if schema["x-kubernetes-preserve-unknown-fields"] == true => {
            vec![nested(DEPTH_MAX - 8)]
        }
        Some(_) => vec![smallest(schema)],
        None if schema["maxProperties"] == 0 => {
            vec![json!(1e308), json!(i64::MIN), json!("1e2147483647")]
        }
        None => vec![nested(DEPTH_MAX - 8), json!(1e308)],
    };
    let mut all = Vec::from_iter((path.len() > 1).then(|| Field { path: path.to_vec(), values }));
    let named = schema["properties"].as_object().into_iter().flatten().map(|it| &**it.0);
    for key in named.chain(["0", "memory"]).filter(|key| child(schema, key).is_object()) {
        all.extend(fields(child(schema, key), &[path, &[key.to_owned()]].concat(), texts));
    }
    all
}

pub(crate) fn child<'a>(schema: &'a Value, key: &str) -> &'a Value {
    let unnamed = if key == "0" { "items" } else { "additionalProperties" };
    schema["properties"].get(key).unwrap_or(&schema[unnamed])
}

fn strings(schema: &Value) -> Vec<Value> {
    let length = |name, default| schema[name].as_u64().unwrap_or(default).min(4096) as usize;
    let (lengths, rules) =
        (length("minLength", 0)..=length("maxLength", 300), compile_schema(schema));
    let long = ["a", "€", "(", "/"].map(|it| it.repeat(*lengths.end()));
    let all = TEXTS.split('|').chain(TIMES).chain(long.iter().map(String::as_str));
    let all = all.filter(|it| lengths.contains(&it.chars().count())).map(Value::from);
    all.filter(|it| validate_compiled(&rules, it, None).is_ok()).collect()
}

/// A value with only the required fields.
fn smallest(schema: &Value) -> Value {
    let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    match schema["type"].as_str() {
        _ if schema["enum"].is_array() => schema["enum"][0].clone(),
        _ if schema["format"] == "date-time" => TIMES[0].into(),
        Some("integer") => json!(1),
        Some("boolean") => json!(true),
        Some("string") => json!("a"),
        Some("array") => json!([smallest(&schema["items"])]),
        _ => required.map(|key| (key, smallest(child(schema, key)))).collect(),
    }
}

/// Sets a field, and creates its parents.
fn set(object: &mut Value, schema: &Value, path: &[String], value: &Value) {
    let Some((key, rest)) = path.split_first() else { return object.clone_from(value) };
    if !object.is_object() && object.get(0).is_none() {
        *object = smallest(schema);
    }
    let inner = if key == "0" { &mut object[0] } else { &mut object[key] };
    set(inner, child(schema, key), rest, value);
}

pub(crate) fn pick<T>(items: &[T], seed: impl Hash) -> Option<&T> {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    items.get((hasher.finish() as usize).checked_rem(items.len())?)
}

impl Generator {
    pub(crate) fn with(&self, object: &Value, field: &Field, value: &Value) -> Value {
        let mut object = object.clone();
        set(&mut object, &self.schema, &field.path, value);
        object
    }

    /// The smallest example that has most of a field's parents.
    fn example(&self, field: &Field) -> &Value {
        let has =
            |it: &Value, n: usize| it.pointer(&format!("/{}", field.path[..n].join("/"))).is_some();
        let depth = |it: &&Value| (1..field.path.len()).filter(|n| has(it, *n)).count();
        self.examples.iter().rev().max_by_key(depth).expect("an example of each kind")
    }

    /// Makes up to `count` random edits, each of which `keep` accepts.
    fn edit(
        &self,
        mut object: Value,
        seed: (u32, u32),
        count: u32,
        keep: fn(&Value) -> bool,
    ) -> Value {
        for edit in 0..count {
            let field = pick(&self.fields, (seed, edit)).expect("a field");
            let edited = pick(&field.values, (edit, seed)).map(|it| self.with(&object, field, it));
            object = edited.filter(keep).unwrap_or(object);
        }
        object
    }
}

/// Decodes an object of any kind, and returns the error.
fn problem(object: &Value) -> Option<String> {
    fn of<K: Namespaced>(object: &Value) -> Option<String> {
        let typed = (object["kind"] == *K::kind(&())).then(|| decode::<K>(object))?;
        unreadable(typed.unwrap_or_else(|error| panic!("{error}: {object}")).meta())
    }
    let own = [of::<MqttCluster>, of::<MqttUser>, of::<MqttAcl>, of::<MqttBackup>];
    own.map(|of| of(object))
        .into_iter()
        .chain(each_declared!(K => of::<K>(object)))
        .flatten()
        .next()
}

fn validated(cluster: &Value) -> Option<ValidatedCluster> {
    let facts = ClusterFacts { cluster_id: "01KABCDEF".into(), ..ClusterFacts::default() };
    validate(&decode(cluster).expect("a cluster"), &facts).ok()
}

/// Validates a cluster, or compiles and checks a declared object.
fn compile(object: &Value, cluster: &ValidatedCluster, driver: &mut Driver) {
    let kind = object["kind"].as_str().unwrap_or_default();
    if kind == "MqttCluster" {
        validated(object);
    }
    let Some(kind) = kinds::Kind::named(kind) else { return };
    let find = Find {
        secret: &|_| None,
        config_map: &|_| None,
        module: &|_| Ok(Module::new(b"module", Vec::new()).expect("a module")),
    };
    let objects = [(kind.parse)(object.clone()).expect("readable")];
    driver.compile_integrations(DesiredRecords::of(cluster, &objects, "/etc".as_ref(), find));
}

#[test]
fn every_value_within_the_schema_is_handled_and_any_other_is_named() {
    let cluster =
        validated(&json!({"metadata": {"name": "a"}, "spec": {"version": "0.5.0"}})).unwrap();
    let zero = Duration::ZERO;
    let mut driver = Driver::new(RetrySchedule {
        first: zero,
        refused_max: zero,
        transient_max: zero,
        jitter: 0.0,
    });
    for generator in GENERATORS.iter() {
        for field in &generator.fields {
            let (example, name) =
                (generator.example(field), field.path.join(".").replace(".0", "[0]"));
            for value in &field.values {
                let object = generator.with(example, field, value);
                assert_eq!(problem(&object), None, "{name}: {value}");
                if name.starts_with("spec") {
                    let outcome =
                        catch_unwind(AssertUnwindSafe(|| compile(&object, &cluster, &mut driver)));
                    assert!(outcome.is_ok(), "{name}: {value}");
                }
            }
            let Some(problem) = problem(&generator.with(example, field, &json!(-1e30))) else {
                assert!(
                    name.starts_with("status")
                        || !field.values.iter().all(Value::is_i64)
                        || field.values.is_empty(),
                    "{name}"
                );
                continue;
            };
            // For a flattened struct, serde reports the parent's path.
            let named = problem.split(' ').nth(2).unwrap();
            assert!(name == named || named == "spec.actions[0].bridge", "{name}: {problem}");
        }
    }
}

thread_local! {
    /// The operator of a test runs on its thread, and catches panics.
    static PANICS: Cell<usize> = const { Cell::new(0) };
}

/// Applies generated objects of each kind, and waits until all have a status.
async fn apply_generated(world: &World, seed: (u32, u32)) {
    let mut paths = Vec::new();
    for generator in GENERATORS.iter().skip(1) {
        for index in 0..8 {
            let seed = (seed.0, seed.1 * 8 + index);
            let example = pick(&generator.examples, seed).expect("an example").clone();
            let mut object = generator.edit(example, seed, 1 + index / 2, |_| true);
            object["spec"]["clusterRef"] = json!({"name": "fleet"});
            // The operator would download a URL or an image.
            if let Some(module) = object["spec"].get_mut("module") {
                *module = json!({"configMapRef": {"name": "module", "key": "module"}});
            }
            paths.push(put(world, generator.kind, &format!("generated-{index}"), object));
        }
    }
    // An invalid cluster, or one without its Secrets, would not reach the planners.
    let keep = |it: &Value| {
        let spec = it["spec"].to_string();
        !spec.contains("Ref\"") && !spec.contains("secretName") && validated(it).is_some()
    };
    let mut cluster = world.cluster();
    cluster["spec"] = json!({"version": "0.4.0", "rollout": {"minimumStable": "0s"}});
    let mut edited = GENERATORS[0].edit(cluster.clone(), seed, 60, keep);
    // Other values would not match the brokers' cluster.
    for field in ["clusterID", "founded", "authority"] {
        edited["status"][field] = cluster["status"][field].take();
    }
    paths.push(put(world, GENERATORS[0].kind, "fleet", edited));
    for path in paths {
        let is_observed = |world: &World| {
            assert_eq!(PANICS.get(), 0, "seed {seed:?}");
            let object = world.server.object(&path).unwrap_or_default();
            object["status"]["observedGeneration"] == object["metadata"]["generation"]
        };
        world.until(&format!("{path} of seed {seed:?} has a status"), is_observed).await;
    }
}

fn put(world: &World, kind: &Kind, name: &str, mut object: Value) -> String {
    let path = format!("{GROUP}/{}/{name}", kind.resource.plural);
    world.server.put(&path, |stored| {
        if stored["spec"] != object["spec"] {
            super::world::fill(stored, kind.name(), object["spec"].take());
            stored["status"] = object["status"].take();
        }
    });
    path
}

#[tokio::test]
async fn the_operator_reports_on_all_generated_objects_and_keeps_enforcing() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.set(PANICS.get() + 1);
        report(panic);
    }));
    for seed in 0..std::env::var("DUNLIN_OBJECT_SEEDS").map_or(1, |it| it.parse().unwrap()) {
        let world = World::quickstart();
        let running = world.start_until_ready().await;
        for round in 0..8 {
            apply_generated(&world, (seed, round)).await;
            let topic = format!("round/{round}");
            world.edit_rule(&topic);
            world.until(&format!("{topic} of seed {seed}"), |it| it.is_enforced(&topic)).await;
        }
        running.metrics.encode_text().unwrap();
        running.stop().await;
        assert_eq!(PANICS.get(), 0, "seed {seed}");
    }
}
