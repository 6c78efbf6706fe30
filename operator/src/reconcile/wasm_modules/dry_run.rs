//! The dry run of a module: reads it, verifies its digest, loads it and starts it. IO.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker_extension::{MODULE_BYTES_MAX, ModuleMetadata, run_dry};
use flate2::read::GzDecoder;
use operator_core::kinds::extension::{DIGEST_MISMATCH, INVALID_MODULE, START_FAILED};
use operator_core::kinds::{Module, ModuleRequest, Source};
use operator_core::policy::Problem;
use operator_core::policy::ProblemReason::InvalidSpec;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{download, failed, problem, registry};

/// The time for all requests of one attempt.
const FETCH_WITHIN: Duration = Duration::from_mins(2);
/// How far a layer is unpacked in search of the module.
const UNPACKED_BYTES_MAX: u64 = 64 << 20;

/// The process loads one module at a time, because that takes a core and much memory.
static LOADING: Semaphore = Semaphore::const_new(1);

/// `held` is the requested module, if the policy already contains it.
pub(super) async fn fetch_and_validate(
    order: Arc<ModuleRequest>,
    held: Option<Module>,
    dir: Option<PathBuf>,
) -> Result<Module, Problem> {
    let mut fetched = Vec::new();
    if held.is_none() {
        let late = |_| failed("the download timed out after two minutes");
        fetched = timeout(FETCH_WITHIN, fetch(&order.source)).await.map_err(late)??;
    }
    let turn = LOADING.acquire().await;
    let tried = tokio::task::spawn_blocking(move || {
        // An attempt that is dropped still runs to its end here.
        let _turn = turn;
        let bytes = match (&held, &order.source) {
            (Some(held), _) => held.bytes().map_err(|why| problem(INVALID_MODULE, &why))?,
            (None, Source::ConfigMap(bytes)) => bytes.clone(),
            (None, Source::File(file)) => read(dir.as_deref(), file)?,
            (None, Source::Url(..)) => fetched,
            (None, Source::Image { .. }) => unpack(fetched)?,
        };
        validate_module(&order, &bytes, held)
    });
    tried
        .await
        .map_err(|_| problem(INVALID_MODULE, "the operator's dry run of the module crashed"))?
}

async fn fetch(source: &Source) -> Result<Vec<u8>, Problem> {
    match source {
        Source::ConfigMap(_) | Source::File(_) => Ok(Vec::new()),
        Source::Url(url, access) => download::download(url, access).await,
        Source::Image { image, logins, access } => registry::pull(image, logins, access).await,
    }
}

fn validate_module(
    order: &ModuleRequest,
    bytes: &[u8],
    held: Option<Module>,
) -> Result<Module, Problem> {
    let invalid = |why: String| problem(INVALID_MODULE, &why);
    ModuleMetadata::check_size(bytes.len()).map_err(invalid)?;
    if let Some(given) = &order.sha256 {
        // The digest of another document could leak its content.
        let other = "the content is not a WebAssembly module: specify the .wasm file itself";
        let told = |why: String| match bytes.starts_with(b"\0asm") {
            true => problem(DIGEST_MISMATCH, &why),
            false => problem(DIGEST_MISMATCH, other),
        };
        ModuleMetadata::check_digest(bytes, given).map_err(told)?;
    }
    let program = broker_wasm::load(bytes).map_err(invalid)?;
    if order.can_dry_run() {
        let now_ms = jiff::Timestamp::now().as_millisecond().unsigned_abs();
        run_dry(&*program, &order.spec, order.secrets.clone(), now_ms)
            .map_err(|why| problem(START_FAILED, &why))?;
    }
    let mut module = match held {
        Some(held) => held,
        None => Module::new(bytes, program.hooks().names()).map_err(invalid)?,
    };
    module.image = order.image();
    Ok(module)
}

fn read(dir: Option<&Path>, file: &str) -> Result<Vec<u8>, Problem> {
    let advice = "file is supported only in local mode: use configMapRef, url or image";
    let path = dir.ok_or_else(|| problem(InvalidSpec, advice))?.join(file);
    // A pipe would never open.
    if !path.is_file() {
        return Err(failed(format!("there is no file {}: build the module", path.display())));
    }
    let bytes = File::open(&path).and_then(read_module);
    bytes.map_err(|error| failed(format!("{} can't be read: {error}", path.display())))
}

/// Reads one byte more than a module may have, so that the check of its size fails.
fn read_module(reader: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(MODULE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map(|_| bytes)
}

/// The module of a layer. That of a container image is an archive with a `.wasm` file.
fn unpack(layer: Vec<u8>) -> Result<Vec<u8>, Problem> {
    if layer.starts_with(b"\0asm") {
        return Ok(layer);
    }
    let reader: Box<dyn Read> = match &layer[..] {
        [0x1f, 0x8b, ..] => Box::new(GzDecoder::new(&layer[..])),
        plain => Box::new(plain),
    };
    let mut archive = tar::Archive::new(reader.take(UNPACKED_BYTES_MAX));
    let entries = archive.entries().into_iter().flatten().map_while(Result::ok);
    // Whiteouts, links and macOS metadata can have the same ending.
    let found = entries
        .filter(|entry| entry.path_bytes().ends_with(b".wasm"))
        .find_map(|entry| read_module(entry).ok().filter(|it| it.starts_with(b"\0asm")));
    let advice = "the image's last layer has no .wasm file: push the module with `oras push`";
    found.ok_or_else(|| problem(INVALID_MODULE, advice))
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn layer(names: &[&str]) -> Vec<u8> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for name in names {
            let mut header = tar::Header::new_gnu();
            let content = format!("\0asm{name}");
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, content.as_bytes()).unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn a_container_image_gives_its_wasm_file() {
        assert_eq!(unpack(layer(&["config.json", "plugin.wasm"])).unwrap(), b"\0asmplugin.wasm");
        assert_eq!(unpack(layer(&["config.json"])).unwrap_err().reason, INVALID_MODULE);
        assert_eq!(unpack(vec![0x1f, 0x8b, 0]).unwrap_err().reason, INVALID_MODULE);
    }
}
