//! The public API of a Rust library, from rustdoc's JSON.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::{Interface, Item, entries, list};

/// The format is unstable, and a renamed key would silently hide changes.
const FORMAT_VERSION: u64 = 61;

/// Keys that describe an item's members, or that callers don't depend on.
const NO_SIGNATURE: [&str; 8] = [
    "impls",
    "implementations",
    "items",
    "variants",
    "has_body",
    "is_const",
    "is_synthetic",
    "provided_trait_methods",
];

/// Traits that rustdoc lists, and that stable code can't name.
const UNSTABLE_TRAITS: [&str; 3] = ["Freeze", "UnsafeUnpin", "TrivialClone"];

/// The old and the new API. An item is identified by its public paths, wherever it is defined.
pub(super) fn interfaces(docs: &[Value; 2]) -> Result<[Interface; 2]> {
    ensure!(
        docs.iter().all(|doc| doc["format_version"] == FORMAT_VERSION),
        "rustdoc's JSON format has changed: adapt {}, and raise its FORMAT_VERSION",
        file!()
    );
    let [old, mut new] = docs.each_ref().map(Library::new);
    // A type that gains a path keeps its name in signatures. A successor gets another name.
    for (path, id) in new.paths.iter().filter(|(path, _)| old.paths.contains_key(*path)) {
        new.names.insert(id.to_string(), path.clone());
    }
    Ok([old.interface(), new.interface()])
}

/// The items of an internal library that `public` exposes, directly or through other items.
pub(super) fn exposed(mut internal: Interface, public: &Interface) -> Interface {
    let mut exposed = Interface::default();
    let mut signatures = Vec::from_iter(public.0.values().flat_map(|item| item.provides.clone()));
    while let Some(signature) = signatures.pop() {
        let words = signature.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c));
        for (library, rest) in words.filter_map(|word| word.split_once("::")) {
            // rustdoc names another crate's items by their definitions, not by their public paths.
            let name = rest.rsplit("::").next();
            let found = internal.0.extract_if(.., |path, _| {
                path.starts_with(library) && path.rsplit("::").next() == name
            });
            for (path, item) in found {
                signatures.extend(item.provides.clone());
                exposed.0.insert(path, item);
            }
        }
    }
    exposed
}

struct Library<'a> {
    doc: &'a Value,
    /// The item ID at each public path.
    paths: BTreeMap<String, &'a Value>,
    /// The path that stands for each item ID in signatures.
    names: BTreeMap<String, String>,
}

impl<'a> Library<'a> {
    fn new(doc: &'a Value) -> Self {
        let mut library = Self { doc, paths: BTreeMap::new(), names: BTreeMap::new() };
        library.add_module(name(library.item(&doc["root"])), &doc["root"]);
        library.names.extend(library.paths.iter().map(|(path, id)| (id.to_string(), path.clone())));
        library
    }

    fn item(&self, id: &Value) -> &'a Value {
        &self.doc["index"][id.to_string()]
    }

    fn add_module(&mut self, path: &str, id: &Value) {
        for id in list(&self.item(id)["inner"]["module"]["items"]) {
            let item = self.item(id);
            let item = item["inner"].get("use").unwrap_or(item);
            if item["is_glob"] == true {
                self.add_module(path, &item["id"]);
                continue;
            }
            let path = format!("{path}::{}", name(item));
            self.add_module(&path, &item["id"]);
            // A module may share its name with a function.
            if self.item(&item["id"])["inner"]["module"].is_null() {
                self.paths.insert(path, &item["id"]);
            }
        }
    }

    fn interface(&self) -> Interface {
        let mut interface = Interface::default();
        for (path, id) in &self.paths {
            let out = interface.item(path);
            match self.item(id) {
                Value::Null => drop(out.provides.insert(self.name_of(id))),
                item => self.describe("", item, out),
            }
        }
        interface
    }

    /// Records the signatures of an item and of its fields, variants, methods and implementations.
    fn describe(&self, parent: &str, item: &Value, out: &mut Item) {
        let Some((kind, inner)) = entries(&item["inner"]).next() else { return };
        let is_unstable = UNSTABLE_TRAITS.iter().any(|name| inner["trait"]["path"] == *name);
        if is_unstable || inner["is_negative"] == true || !inner["blanket_impl"].is_null() {
            return;
        }
        let signature = self.render(&item["inner"]);
        let own = format!("{parent}{} ", if kind == "impl" { &signature } else { name(item) });
        out.provides.insert(if kind == "impl" { own.clone() } else { format!("{own}{signature}") });
        if inner["header"]["is_const"] == true {
            out.provides.insert(format!("{own}as const fn"));
        }
        let (syntax, shape) = entries(&inner["kind"]).next().unwrap_or((kind, &Value::Null));
        let members = list(shape).chain(list(&shape["fields"])).chain(list(&inner["variants"]));
        let is_exhaustive = matches!(kind.as_str(), "struct" | "enum" | "variant")
            && !list(&item["attrs"]).any(|attribute| attribute == "non_exhaustive")
            && shape["has_stripped_fields"] != true
            && !members.clone().any(Value::is_null);
        if is_exhaustive {
            out.provides.insert(format!("{own}as an exhaustive {kind} ({syntax})"));
            out.requires.extend(members.clone().map(|id| format!("{own}{}", name(self.item(id)))));
        }
        let children = ["items", "impls", "implementations"].map(|key| list(&inner[key]));
        for child in members.chain(children.into_iter().flatten()).map(|id| self.item(id)) {
            // The trait determines the methods of its implementations.
            if inner["trait"].is_object() && child["inner"]["function"].is_object() {
                continue;
            }
            let mut described = Item::default();
            self.describe(&own, child, &mut described);
            if kind == "trait" && lacks_default(&child["inner"]) {
                out.requires.insert(format!("{own}{}", name(child)));
            }
            // A variant may be new, so its fields are promised as a whole instead of required.
            if !child["inner"]["variant"].is_null() {
                out.provides.insert(format!("{own}{} with {:?}", name(child), described.requires));
            }
            out.provides.extend(described.provides);
        }
    }

    fn name_of(&self, id: &Value) -> String {
        let summary = &self.doc["paths"][id.to_string()];
        let path = Vec::from_iter(list(&summary["path"]).filter_map(Value::as_str));
        if summary["crate_id"] != 0 {
            return path.join("::");
        }
        let public = self.names.get(&id.to_string()).map(String::as_str);
        public.or(path.last().copied()).unwrap_or_default().to_owned()
    }

    /// A signature as text, without IDs, parameter names and the values of constants.
    fn render(&self, value: &Value) -> String {
        let parts: Vec<_> = match value {
            Value::Null | Value::Bool(false) => return String::new(),
            Value::Bool(true) | Value::Number(_) => return value.to_string(),
            Value::String(text) => return text.clone(),
            Value::Array(items) => match &items[..] {
                [Value::String(name), type_ @ Value::Object(_)] if name != "self" => {
                    return self.render(type_);
                }
                _ => items.iter().map(|item| format!("[{}]", self.render(item))).collect(),
            },
            Value::Object(path) if path.contains_key("id") => {
                vec![self.name_of(&value["id"]), self.render(&value["args"])]
            }
            Value::Object(fields) => {
                let has = |key| fields.contains_key(key);
                let parts = fields.iter().map(|(key, field)| match key.as_str() {
                    key if NO_SIGNATURE.contains(&key) => String::new(),
                    "const" | "value" if has("type") => String::new(),
                    "kind" if has("impls") || has("discriminant") => String::new(),
                    _ => match self.render(field) {
                        text if text.is_empty() => text,
                        text => format!("{key}({text})"),
                    },
                });
                parts.collect()
            }
        };
        Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(" ")
    }
}

fn name(item: &Value) -> &str {
    item["name"].as_str().unwrap_or_default()
}

/// Whether every implementation of a trait must define this member.
fn lacks_default(member: &Value) -> bool {
    let defaults = ["/assoc_type/type", "/assoc_const/value"].map(|key| member.pointer(key));
    member["function"]["has_body"] == false || defaults.contains(&Some(&Value::Null))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    use super::super::assert_edits;
    use super::*;

    fn rustdoc(source: &str) -> Value {
        let mut command = Command::new("rustdoc");
        command.args(
            "- -o - --crate-name x -Awarnings -Zunstable-options --output-format json".split(' '),
        );
        command.env("RUSTC_BOOTSTRAP", "1").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(source.as_bytes()).unwrap();
        serde_json::from_slice(&child.wait_with_output().unwrap().stdout).unwrap()
    }

    const SOURCE: &str = "
        mod first { #[derive(Clone)] pub struct Spec { pub port: u16, } } pub use self::first::Spec;
        pub mod latest { #[non_exhaustive] pub struct Spec { pub id: u8, } }
        pub enum Mode { On { spec: Spec, }, Off }
        #[non_exhaustive] pub enum Open { One }
        pub struct Client(i8);
        impl Client { pub fn send(&self, _a: Option<Spec>) {} }
        pub trait Hook { fn call() {} }";

    #[test]
    fn a_library_may_move_and_add_items_but_not_break_its_callers() {
        let edits = [
            ["first", "released", ""],
            ["pub id: u8, }", "pub id: u8, pub more: u8 } pub use super::Client;", ""],
            ["One", "One, Two(u8)", ""],
            ["_a", "_b", ""],
            ["(i8);", "{ private: i8 }", ""],
            ["#[derive(Clone)]", "impl Clone for Spec { fn clone(&self) -> Self { loop {} } }", ""],
            ["u16,", "u16, pub more: u8", "x::Spec now requires Spec more"],
            ["u16,", "u16, private: u8", "as an exhaustive struct"],
            ["u16", "u32", "x::Spec no longer has Spec port"],
            ["#[derive(Clone)]", "", "clone::Clone"],
            ["pub use", "use", "x::Spec was removed"],
            ["Off", "Off, Auto", "now requires Mode Auto"],
            ["spec: Spec,", "spec: Spec, more: u8", "Mode On with"],
            ["pub enum Mode", "#[non_exhaustive] pub enum Mode", "as an exhaustive enum"],
            ["<Spec>", "<latest::Spec>", "send"],
            ["i8", "*const i8", "marker::Send"],
            ["call() {}", "call();", "now requires Hook call"],
        ];
        // One run of rustdoc covers all versions: each is a module, documented with its source.
        let versions = edits.iter().map(|[from, to, _]| SOURCE.replace(from, to));
        let modules = versions.chain([SOURCE.into()]).enumerate().map(|(index, source)| {
            let quoted = format!("{source:?}");
            format!("pub mod v{index} {{ #[doc = {quoted:?}] pub mod x {{ {source} }} }}")
        });
        let all = rustdoc(&String::from_iter(modules));
        let mut docs = [all.clone(), all];
        assert_edits(SOURCE, &edits, |sources| {
            for (doc, source) in docs.iter_mut().zip(sources.map(|it| format!("{it:?}"))) {
                let (_, module) = entries(&doc["index"]).find(|it| it.1["docs"] == source).unwrap();
                doc["root"] = module["id"].clone();
            }
            let [old, new] = interfaces(&docs).unwrap();
            old.breaks(&new)
        });
    }

    #[test]
    fn an_exposed_type_exposes_the_types_of_its_members() {
        let mut public = Interface::default();
        public.item("connect").provides.insert("output(x::private::Mode)".into());
        let exposed = exposed(Library::new(&rustdoc(SOURCE)).interface(), &public);
        let paths = ["x::Mode", "x::Spec", "x::Client"];
        assert_eq!(paths.map(|path| exposed.0.contains_key(path)), [true, true, false]);
    }
}
