//! Runs the client code of the manual and the commands of the README against the quickstart.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use e2e::subprocess::run;

use super::Ctl;
use crate::cluster::{binaries, quickstart, ready_in, root};

/// The first code block in `language` that contains `text`.
fn code_block(page: &str, language: &str, text: &str) -> Result<String> {
    let (page, fence) = (fs::read_to_string(root().join(page))?, format!("```{language}\n"));
    let mut blocks = page.split(&fence).skip(1).filter_map(|rest| rest.split("```").next());
    Ok(blocks.find(|block| block.contains(text)).context("no such code block")?.to_owned())
}

/// The language, file name and command of each example whose library is installed.
fn examples() -> impl Iterator<Item = (&'static str, &'static str, String)> {
    let tool = |binary, name| test_kit::program(binary).and(test_kit::tool(name));
    let python = tool("python3", "python/bin/python").map(|path| format!("{path:?} pump.py"));
    let node = tool("node", "node/node_modules").map(|at| format!("ln -s {at:?}; node pump.mjs"));
    let java = tool("javac", "hivemq").map(|jars| format!("java -cp {jars:?}'/*' Pump.java"));
    let c = test_kit::has_library("paho-mqtt3cs")
        .then(|| "cc -Wall -Werror pump.c -lpaho-mqtt3cs -o pump; ./pump".to_owned());
    let all = [
        ("python", "pump.py", python),
        ("javascript", "pump.mjs", node),
        ("java", "Pump.java", java),
        ("c", "pump.c", c),
    ];
    all.into_iter().filter_map(|(language, file, command)| Some((language, file, command?)))
}

fn shell(directory: &Path, script: &str) -> Result<String> {
    run("timeout", &["180", "bash", "-ec", &format!("cd {directory:?}\n{script}")])
}

#[test]
fn the_readme_and_the_client_examples_publish_and_subscribe() -> Result<()> {
    const PAGE: &str = "docs/guides/clients.md";
    let temporary = tempfile::tempdir()?;
    let directory = temporary.path();
    let up = ready_in(directory, &quickstart(directory)?)?;
    fs::create_dir(directory.join("target"))?;
    symlink(binaries(), directory.join("target/quick"))?;
    symlink("state", directory.join(".dunlin"))?;

    let printed = shell(directory, &code_block("README.md", "sh", "ctl subscribe")?)?;
    ensure!(printed.contains("fleet/pump-17/telemetry/rpm 1450"), "{printed}");

    let port = up.endpoints("fleet")?[0].port().to_string();
    let setup = code_block(PAGE, "sh", "MQTT_CA")?.replace("8883", &port);
    for (language, file, command) in examples() {
        fs::write(directory.join(file), code_block(PAGE, language, "")?)?;
        let printed = shell(directory, &format!("{setup}{command}"))?;
        ensure!(printed.contains("fleet/pump-17/commands/motor stop"), "{language}: {printed}");
        let read = "subscribe -u control-room -C 1 --timeout 30s fleet/pump-17/telemetry/language";
        test_kit::within(test_kit::DEADLINE).until("the example's message is retained", || {
            Ctl(directory.join("state")).says(read, 0, &[&format!("language {language}\n")])
        })?;
    }
    Ok(())
}
