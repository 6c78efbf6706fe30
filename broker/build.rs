//! Build script that embeds the web console, from `DUNLIN_CONSOLE_DIR` or from an npm build of
//! `console/`. If neither is available, it embeds a page with build instructions.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use flate2::Compression;
use flate2::write::GzEncoder;

/// File contents, sorted by relative path.
type Files = Vec<(String, Vec<u8>)>;

/// Entries of `console/` that are not build inputs.
const NO_SOURCES: [&str; 6] =
    ["node_modules", "tests", "dist", "test-results", "playwright-report", "src/api/schema.d.ts"];

fn main() -> ExitCode {
    match embed_console() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cannot embed the console: {error}");
            ExitCode::FAILURE
        }
    }
}

fn embed_console() -> io::Result<()> {
    let out = PathBuf::from(std::env::var_os("OUT_DIR").unwrap_or_default());
    let mut page = match env_path("DUNLIN_CONSOLE_DIR") {
        Some(dir) => read_prebuilt(&dir)?,
        None => build_console(&out).or_else(|error| placeholder_console(&error))?,
    };
    // The console links problems to the runbook, also where the manual cannot be reached.
    let runbook = Path::new("../docs/reference/runbook.md");
    rerun_if_changed(runbook);
    page.push(("runbook.txt".to_owned(), fs::read(runbook)?));
    page.sort();
    let mut table = String::new();
    for (number, (path, bytes)) in page.iter().enumerate() {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
        gzip.write_all(bytes)?;
        fs::write(out.join(format!("{number}.gz")), gzip.finish()?)?;
        fs::write(out.join(format!("{number}.plain")), bytes)?;
        let tag = format!("W/\"{}\"", digest(bytes));
        let _ = writeln!(
            table,
            "File {{ path: {path:?}, tag: {tag:?}, plain: include_bytes!(\"{number}.plain\"), \
             gzip: include_bytes!(\"{number}.gz\") }},"
        );
    }
    fs::write(out.join("page.rs"), format!("&[\n{table}]\n"))
}

/// Reads a prebuilt console.
fn read_prebuilt(dir: &Path) -> io::Result<Files> {
    if !dir.is_absolute() || !dir.join("index.html").is_file() {
        return Err(io::Error::other(format!(
            "DUNLIN_CONSOLE_DIR is {dir:?}: it must be an absolute path to a directory with index.html"
        )));
    }
    rerun_if_changed(dir);
    read_files(dir, "", &[])
}

/// Builds in a copy, since the sources may be read-only. All profiles share that copy.
fn build_console(out: &Path) -> io::Result<Files> {
    let sources = read_files(Path::new("console"), "", &NO_SOURCES)?;
    sources.iter().for_each(|(path, _)| rerun_if_changed(&Path::new("console").join(path)));
    let cache = target_dir(out).unwrap_or(out).join("console");
    fs::create_dir_all(&cache)?;
    let lock = File::create(cache.join("lock"))?;
    lock.lock()?;
    let (copy, page) = (cache.join("copy"), cache.join("page"));
    run_if_changed(&cache.join("page.digest"), &sources, || {
        replace_files(&copy, &sources)?;
        let packages: Vec<_> =
            sources.iter().filter(|file| file.0.starts_with("package")).collect();
        run_if_changed(&cache.join("packages.digest"), &packages, || {
            let flags = ["--omit=dev", "--ignore-scripts", "--prefer-offline", "--fetch-retries=1"];
            npm(Command::new("npm").arg("ci").args(flags), &copy)
        })?;
        npm(Command::new("npm").args(["run", "build", "--", "--outDir"]).arg(&page), &copy)
    })?;
    read_files(&page, "", &[])
}

fn placeholder_console(error: &io::Error) -> io::Result<Files> {
    // The Makefile sets it to Node.js's version, so `make` tries again after an installation.
    env_path("DUNLIN_NODE");
    emit_instruction(&format!(
        "warning=this broker has no console: {error}. Building it requires Node.js 26 or newer \
         and the npm registry, or a prebuilt console in DUNLIN_CONSOLE_DIR. To retry, touch \
         broker/build.rs"
    ));
    let page = Path::new("src/console/missing.html");
    rerun_if_changed(page);
    Ok(vec![("index.html".to_owned(), fs::read(page)?)])
}

/// `OUT_DIR` lies in `TARGET_FOLDER/[TRIPLE/]PROFILE/build`.
fn target_dir(out: &Path) -> Option<&Path> {
    let above = out.ancestors().find(|dir| dir.ends_with("build"))?.parent()?.parent()?;
    let is_triple = std::env::var_os("TARGET").is_some_and(|triple| above.ends_with(triple));
    if is_triple { above.parent() } else { Some(above) }
}

/// Runs `step`, unless its last successful run had the same input.
fn run_if_changed(
    note: &Path,
    input: &impl Hash,
    step: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let digest = digest(input);
    if fs::read_to_string(note).is_ok_and(|noted| noted == digest) {
        return Ok(());
    }
    fs::write(note, "")?;
    step()?;
    fs::write(note, digest)
}

fn npm(command: &mut Command, dir: &Path) -> io::Result<()> {
    let output = command.current_dir(dir).env("NO_COLOR", "1").stdin(Stdio::null()).output();
    let output = output.map_err(|error| io::Error::other(format!("cannot run npm: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    let log = dir.with_file_name("npm.log");
    fs::write(&log, [output.stdout, output.stderr].concat())?;
    Err(io::Error::other(format!("npm failed; see {}", log.display())))
}

/// Replaces the directory's contents with `files`, keeping installed packages.
fn replace_files(dir: &Path, files: &Files) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    for (path, _) in read_files(dir, "", &["node_modules"])? {
        fs::remove_file(dir.join(path))?;
    }
    for (path, bytes) in files {
        let path = dir.join(path);
        fs::create_dir_all(path.parent().unwrap_or(dir))?;
        fs::write(path, bytes)?;
    }
    Ok(())
}

fn read_files(root: &Path, below: &str, left_out: &[&str]) -> io::Result<Files> {
    let mut files = Vec::new();
    for entry in fs::read_dir(root.join(below))? {
        let entry = entry?;
        let path = format!("{below}{}", entry.file_name().to_string_lossy());
        if left_out.contains(&path.as_str()) {
            continue;
        }
        match entry.path().is_dir() {
            true => files.extend(read_files(root, &format!("{path}/"), left_out)?),
            false => files.push((path, fs::read(entry.path())?)),
        }
    }
    files.sort();
    Ok(files)
}

fn digest(input: &impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    input.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// Reads a variable. Cargo runs this script again when it changes.
fn env_path(name: &str) -> Option<PathBuf> {
    emit_instruction(&format!("rerun-if-env-changed={name}"));
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn rerun_if_changed(path: &Path) {
    emit_instruction(&format!("rerun-if-changed={}", path.display()));
}

fn emit_instruction(instruction: &str) {
    println!("cargo::{instruction}");
}
