//! Collects the `--help` output of every command. IO.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// The help of all binaries in this directory.
pub(super) fn all(dir: &Path) -> Result<String> {
    let mut text = String::new();
    for program in ["kubectl-mqtt", "mqtt-operator", "mqtt-broker"] {
        add(dir, &[program], "", &mut text)?;
    }
    Ok(text)
}

/// The output of a binary in this directory. The first of `words` is its name.
pub(super) fn printed(dir: &Path, words: &[&str]) -> Result<String> {
    let program = dir.join(words[0].replace("kubectl-mqtt", "mqtt-operator"));
    // The help shows the values of variables.
    let output = Command::new(&program).arg0(words[0]).args(&words[1..]).env_clear().output();
    let output =
        output.with_context(|| format!("cannot run {}: build it first", program.display()))?;
    ensure!(output.status.success(), "{} failed", words.join(" "));
    Ok(String::from_utf8(output.stdout)?)
}

/// Appends the help of a command and its subcommands, without the global options of `parent`.
fn add(dir: &Path, words: &[&str], parent: &str, text: &mut String) -> Result<()> {
    let (help, name) = (printed(dir, &[words, &["--help"]].concat())?, words.join(" "));
    let own = match global_options(parent) {
        "" => help.clone(),
        _ => help.replace(global_options(&help), ""),
    };
    let own = without_repetition(&own);
    let mut lines: Vec<_> = own.lines().map(str::trim_end).collect();
    lines.dedup_by(|one, other| one.is_empty() && other.is_empty());
    let depth = if words.len() == 1 { "##" } else { "###" };
    let title = name.replace("kubectl-mqtt", "kubectl mqtt");
    *text += &format!("{depth} {title}\n\n```text\n{}\n```\n\n", lines.join("\n").trim_end());
    // `mqtt-operator ctl` has the commands of the plugin.
    if words != ["mqtt-operator", "ctl"] {
        for command in commands(&help) {
            add(dir, &[words, &[command]].concat(), &help, text)?;
        }
    }
    Ok(())
}

/// A help text without `--help`, and without the list of commands, whose sections follow.
fn without_repetition(help: &str) -> String {
    let paragraphs = help.split_inclusive("\n\n").filter(|it| !it.starts_with("Commands:"));
    let lines = paragraphs.flat_map(|it| it.split_inclusive('\n'));
    let lines = lines.filter(|it| !it.contains("-h, --help") && !it.contains("  Print help"));
    (String::from_iter(lines) + "\n").replace("Options:\n\n", "")
}

/// The section "Global options" of a help text, or "".
pub(crate) fn global_options(help: &str) -> &str {
    const HEADING: &str = "\nGlobal options:\n";
    let Some(start) = help.find(HEADING) else { return "" };
    let rows = help[start + HEADING.len()..].split_inclusive('\n');
    let length: usize = rows.take_while(|row| row.starts_with([' ', '\n'])).map(str::len).sum();
    help[start..][..HEADING.len() + length].trim_end()
}

/// The commands that a help lists.
fn commands(help: &str) -> impl Iterator<Item = &str> {
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let rows = listed.take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
    rows.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help")
}

#[cfg(test)]
mod tests {
    #[test]
    fn command_names_are_parsed_from_the_help_output() {
        let help =
            "Usage: x\n\nCommands:\n  up    Starts\n        more\n  help  Helps\n\nOptions:\n  -h";
        assert_eq!(Vec::from_iter(super::commands(help)), ["up"]);
    }
}
