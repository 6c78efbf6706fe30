//! Interfaces that are read from reference pages and source files. Pure.

use std::collections::BTreeSet;

use super::Interface;
use crate::reference::fields::SAME_FIELDS;

/// Commands, flags and arguments, from the generated page with the output of every `--help`.
pub(super) fn commands(page: &str) -> Interface {
    let mut interface = Interface::default();
    let mut globals = Vec::new();
    for (title, help) in page.split("\n##").skip(1).filter_map(|part| part.split_once('\n')) {
        let command = title.trim_start_matches(['#', ' ']);
        let usage = help.lines().find_map(|line| line.strip_prefix("Usage: ")).unwrap_or_default();
        let required = usage.split(' ').filter(|word| word.starts_with(['<', '-']));
        let (flags, values): (Vec<_>, Vec<_>) = required.partition(|word| word.starts_with('-'));
        let values = (1..=values.len()).map(|count| format!("{count} values"));
        interface.item(command).requires.extend(values.chain(flags.into_iter().map(Into::into)));
        let mut position = 0;
        globals.retain(|(parent, _)| command.starts_with(parent));
        globals.push((format!("{command} "), crate::reference::commands::global_options(help)));
        let inherited = globals.iter().flat_map(|(_, options)| arguments(options));
        let entries = arguments(help).into_iter().chain(inherited);
        for entry in entries.filter(|entry| !entry.starts_with("-h, --help")) {
            let (syntax, description) = entry.split_once("  ").unwrap_or((&entry, ""));
            let flags =
                Vec::from_iter(syntax.split([' ', ',', '[']).filter(|it| it.starts_with('-')));
            position += usize::from(flags.is_empty());
            let name = flags.last().map_or(format!("argument {position}"), ToString::to_string);
            let provides = &mut interface.item(&format!("{command} {name}")).provides;
            if !flags.is_empty() {
                // A value in `[=…]` is optional.
                let forms = syntax.split("[=").take(1).chain([syntax]);
                provides.extend(forms.map(|it| format!("{} values", it.matches('<').count())));
            }
            provides.extend(flags.into_iter().map(Into::into).chain(annotations(description)));
        }
    }
    interface
}

/// The entries of a help's flags and arguments, each on one line.
fn arguments(help: &str) -> Vec<String> {
    let (mut entries, mut is_listed) = (Vec::<String>::new(), false);
    for line in help.lines().filter(|line| !line.is_empty()) {
        if !line.starts_with("       ") {
            is_listed = line.starts_with(' ') && line.trim().starts_with(['-', '<', '[']);
            entries.extend(is_listed.then(|| line.trim().to_owned()));
        } else if let Some(entry) = entries.last_mut().filter(|_| is_listed) {
            *entry += line;
        }
    }
    entries
}

/// The default, variable, aliases and possible values that clap appends to a description.
fn annotations(description: &str) -> Vec<String> {
    let text = Vec::from_iter(description.split_whitespace()).join(" ");
    let listed = text.split_once("Possible values:").unwrap_or_default().1.split(" - ").skip(1);
    let listed =
        listed.filter_map(|value| Some(("possible values", value.split([':', ' ']).next()?)));
    let inline = text.split('[').skip(1).filter_map(|it| it.split_once(']')?.0.split_once(": "));
    let mut found = Vec::new();
    for (kind, values) in listed.chain(inline) {
        // A default that is described in words may be reworded.
        if !(kind.starts_with("default") && values.contains(' ')) {
            let kind = kind.replace("aliases", "alias");
            found.extend(values.split(", ").map(|value| format!("[{kind}: {value}]")));
        }
    }
    found
}

/// The environment variables that the code names.
pub(super) fn variables(code: &str) -> Interface {
    let mut interface = Interface::default();
    let is_name = |name: &&str| {
        name.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_')
    };
    for prefix in ["\"DUNLIN_", "\"MOSQUITTO_", "\"AWS_"] {
        let names =
            code.match_indices(prefix).filter_map(|(at, _)| code[at + 1..].split('"').next());
        for name in names.filter(is_name) {
            interface.item(name);
        }
    }
    interface
}

/// The condition types and reasons that the runbook names and the code has.
pub(super) fn reasons(page: &str, code: &str) -> Interface {
    let mut interface = Interface::default();
    let words = BTreeSet::from_iter(code.split(|c: char| !c.is_ascii_alphanumeric()));
    for name in page.split('`').skip(1).step_by(2) {
        if name.starts_with(char::is_uppercase)
            && name.contains(char::is_lowercase)
            && words.contains(name)
        {
            interface.item(name);
        }
    }
    interface
}

fn rows(page: &str) -> impl Iterator<Item = Vec<&str>> {
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    rows.map(|row| row[1..].split(" |").map(str::trim).collect())
}

/// The documented metrics that the code exports, with their types, labels and label values.
pub(super) fn metrics(page: &str, code: &str) -> Interface {
    let mut interface = Interface::default();
    let (broker, operator) = page.split_once("\n## Operator").unwrap_or((page, ""));
    for (prefix, section) in [("", broker), ("mqtt_operator_", operator)] {
        for row in rows(section) {
            let [names, kind @ ("counter" | "gauge" | "histogram"), labels, ..] = row[..] else {
                continue;
            };
            let labels = labels.split([':', ',', ';']).map(str::trim);
            let labels = labels.filter(|label| !label.is_empty() && !label.contains(' '));
            for name in names.split('`').skip(1).step_by(2).map(|name| format!("{prefix}{name}")) {
                if code.contains(&format!("\"{name}\"")) {
                    interface
                        .item(&name)
                        .provides
                        .extend(labels.clone().chain([kind]).map(Into::into));
                }
            }
        }
    }
    interface
}

/// The keys of `broker.toml`, from their generated page.
pub(super) fn keys(page: &str) -> Interface {
    let mut interface = Interface::default();
    add_keys(page, "", "", &mut interface);
    interface
}

/// Adds the keys that begin with `from`, with `to` in its place.
fn add_keys(page: &str, from: &str, to: &str, interface: &mut Interface) {
    for row in rows(page) {
        let [key, types, default, meaning, ..] = row[..] else { continue };
        let key = key.replace('`', "").replace("[]", "");
        let Some(key) = key.strip_prefix(from).map(|rest| format!("{to}{rest}")) else { continue };
        if let Some((_, same)) = meaning.split_once(SAME_FIELDS) {
            let same = same.split('`').next().unwrap_or(same).replace("[]", "") + ".";
            add_keys(page, &same, &format!("{key}."), interface);
        }
        let (table, name) = key.rsplit_once('.').unwrap_or(("the top level", &key));
        interface.item(&key).provides.extend(types.split(", ").map(Into::into));
        match default {
            "" => false,
            "required" => interface.item(table).requires.insert(name.into()),
            _ => interface.item(&key).provides.insert(format!("the default {default}")),
        };
    }
}

/// The targets that `make help` lists.
pub(super) fn targets(makefile: &str) -> Interface {
    let mut interface = Interface::default();
    for (target, rest) in makefile.lines().filter_map(|line| line.split_once(':')) {
        if rest.contains("## ") && !target.contains(char::is_whitespace) {
            interface.item(target);
        }
    }
    interface
}

/// The macros, function declarations and enumerators of a C header.
pub(super) fn header(source: &str) -> Interface {
    let code = source.split("*/").filter_map(|part| part.split("/*").next());
    let code = String::from_iter(code).replace("\\\n", " ").replace("extern \"C\" {", "");
    let (macros, lines): (Vec<_>, Vec<_>) = code.lines().partition(|line| line.starts_with('#'));
    let mut declarations = Vec::from_iter(macros.into_iter().map(str::to_owned));
    let (mut depth, mut is_enum) = (0, false);
    for part in lines.join(" ").split_inclusive([';', '{', '}']) {
        let text = part.trim_end_matches([';', '{', '}']).trim();
        if depth == 0 {
            is_enum = text.starts_with("enum ");
            declarations.push(text.to_owned());
        } else if is_enum {
            let enumerators = text.split_terminator(',').enumerate();
            declarations.extend(enumerators.map(|(index, it)| format!("{it} at index {index}")));
        }
        depth += i32::from(part.ends_with('{')) - i32::from(part.ends_with('}'));
    }
    let mut interface = Interface::default();
    for declaration in declarations {
        interface.item(&Vec::from_iter(declaration.split_whitespace()).join(" "));
    }
    interface
}

#[cfg(test)]
mod tests {
    use super::super::assert_edits;
    use super::*;

    fn check(read: impl Fn(&str) -> Interface, old: &str, edits: &[[&str; 3]]) {
        assert_edits(old, edits, |[old, new]| read(old).breaks(&read(new)));
    }

    #[test]
    fn commands_keep_their_flags_defaults_and_variables() {
        let page = "\n### x run\nUsage: x run [NAME]\n  [NAME]  A name
  -o, --output <FORMAT>  The format [default: table] [possible values: table,
                         json]
      --log <KIND>
          Possible values:
          - text: For people

          [env: DUNLIN_LOG=]";
        let edits = [
            ["The format", "Output format", ""],
            ["json]", "yaml, json]\n      --more  More", ""],
            ["x run", "x start", "x run was removed"],
            ["--log", "--logs", "x run --log was removed"],
            ["-o,", "   ", "no longer has -o"],
            [" <KIND>", "", "no longer has 1 values"],
            ["default: table", "default: json", "[default: table]"],
            ["json]", "yaml]", "[possible values: json]"],
            ["- text", "- plain", "[possible values: text]"],
            ["DUNLIN_LOG", "LOG", "DUNLIN_LOG"],
            ["[NAME]", "<NAME>", "now requires 1 values"],
            ["run [NAME]", "run --log <KIND>", "now requires --log"],
        ];
        check(commands, page, &edits);
        let edits = [["var", "var_os", ""], ["_A", "_B", "DUNLIN_A was removed"]];
        check(variables, r#"var("DUNLIN_A")"#, &edits);
    }

    #[test]
    fn metrics_keep_their_names_types_and_labels() {
        let both = "| `a`, `b` | gauge | `unit`: bytes | size |\n\"a\" \"b\"\n\
            ## Operator\n| `a` | counter | | x |\n\"mqtt_operator_a\"";
        let edits = [
            ["bytes | size", "bytes, messages | length", ""],
            ["\"b\"", "\"c\"", "b was removed"],
            ["operator_a", "operator_b", "mqtt_operator_a was removed"],
            ["gauge", "counter", "no longer has gauge"],
            ["unit", "of", "`unit`"],
            ["bytes", "octets", "no longer has bytes"],
        ];
        check(|text| metrics(text, text), both, &edits);
    }

    #[test]
    fn a_documented_condition_reason_stays_in_the_code() {
        let edits = [
            ["waits", "is waiting", ""],
            ["\"NoLeader\"", "\"Leaderless\"", "NoLeader was removed"],
        ];
        check(
            |text| reasons(text, text.split_once('\n').unwrap().1),
            "`NoLeader` waits\n\"NoLeader\"",
            &edits,
        );
    }

    #[test]
    fn a_table_has_the_keys_of_the_one_that_it_refers_to() {
        let page = "| `a` | object |  | A. |\n| `a.x` | string |  | X. |\n\
            | `b` | object |  | B. |\n| `b.x` | string |  | X. |";
        let own = "B. |\n| `b.x` | string |  | X. |";
        let edits =
            [[own, "Same fields as `a`. |", ""], [own, "Same fields as `c`. |", "b.x was removed"]];
        check(keys, page, &edits);
    }

    #[test]
    fn configuration_keys_and_make_targets_stay() {
        let page = "| `a` | list of object |  | A. |\n| `a[].b` | `x`, `y` | `x` | B. |";
        let edits = [
            ["B. |", "|\n| `new.c` | string | required | C. |", ""],
            ["B. |", "|\n| `a[].c` | string | required | C. |", "a now requires c"],
            [".b", ".c", "a.b was removed"],
            [", `y`", "", "no longer has `y`"],
            ["`x` | B", "`y` | B", "the default `x`"],
        ];
        check(keys, page, &edits);
        check(targets, "run: a ## b", &[["a", "c", ""], ["run", "up", "run was removed"]]);
    }

    #[test]
    fn the_c_header_keeps_its_constants_and_functions() {
        let old = "#define NONE (-1)\nextern \"C\" {\nenum e { A, B = 4, /* note */ };\n\
            static int f(void) { return 1; }\nint g(char c);\n}";
        let edits = [
            ["/* note */", "C = 5", ""],
            ["return 1;", "{ return 2; }", ""],
            ["-1", "-2", "NONE"],
            ["A,", "Z, A,", "A at index 0"],
            ["4", "5", "B = 4"],
            ["f(", "h(", "f(void) was removed"],
            ["char", "long", "g(char c) was removed"],
        ];
        check(header, old, &edits);
    }
}
