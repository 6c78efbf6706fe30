//! Reads one process's log from a container or a file.

use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use futures::stream::LocalBoxStream;
use futures::{AsyncBufReadExt as _, StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::LogParams;
use kube::{Api, ResourceExt as _};
use operator_core::cluster::names::{MANAGER, NAME_LABEL};

use super::command_context::Session;
use super::object_source::{Platform, with_timeout};

/// Maximum bytes read from the end of a file.
const FILE_BYTES_MAX: u64 = 32 << 20;

/// One line of a log.
pub(super) struct Line {
    pub(super) at: Timestamp,
    pub(super) text: String,
}

/// The part of a log to read.
#[derive(Clone, Copy, Default)]
pub(super) struct Excerpt {
    pub(super) tail: Option<u32>,
    pub(super) since: Option<Timestamp>,
    /// Ignored for files, which already include earlier runs.
    pub(super) previous: bool,
}

/// A log, with the position up to which it was read.
pub(super) struct LogSource {
    pub(super) name: String,
    origin: Origin,
    latest: Timestamp,
}

enum Origin {
    Container { pods: Box<Api<Pod>>, container: Option<String> },
    File { path: PathBuf, offset: u64 },
}

impl LogSource {
    pub(super) fn for_broker(session: &Session, name: String) -> Self {
        let origin = match &session.platform {
            Platform::Kubernetes(client) => Origin::Container {
                pods: Api::namespaced(client.clone(), &session.namespace).into(),
                container: Some("broker".to_owned()),
            },
            Platform::Local(dir) => {
                Origin::File { path: dir.log_path(&session.namespace, &name), offset: 0 }
            }
        };
        Self { name, origin, latest: Timestamp::now() }
    }

    pub(super) async fn for_operator(session: &Session) -> Result<Vec<Self>> {
        let Platform::Kubernetes(client) = &session.platform else {
            bail!("without Kubernetes, the operator's log is the output of `local up`");
        };
        let label = format!("{NAME_LABEL}={MANAGER}");
        let pods = session.platform.list::<Pod>(None, &label).await?;
        ensure!(!pods.is_empty(), "no pod has the label {label}: the operator may not be running");
        let sources = pods.iter().map(|pod| {
            let pods = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default()).into();
            let container =
                pod.spec.as_ref().and_then(|spec| Some(spec.containers.first()?.name.clone()));
            Self {
                name: pod.name_any(),
                origin: Origin::Container { pods, container },
                latest: Timestamp::now(),
            }
        });
        Ok(sources.collect())
    }

    /// The lines that exist now.
    pub(super) async fn read(&mut self, excerpt: Excerpt) -> Result<Vec<Line>> {
        let mut lines: Vec<Line> = self.open(excerpt, false).await?.try_collect().await?;
        lines.retain(|line| excerpt.since.is_none_or(|since| line.at >= since));
        let surplus = excerpt.tail.map_or(0, |tail| lines.len().saturating_sub(tail as usize));
        Ok(lines.split_off(surplus))
    }

    /// Streams further lines until the container exits or the file ends.
    pub(super) async fn stream_new_lines(&mut self) -> Result<LocalBoxStream<'_, Result<Line>>> {
        // The API server takes whole seconds, so it repeats some lines.
        let seen = matches!(self.origin, Origin::Container { .. }).then_some(self.latest);
        let since = Timestamp::from_second(self.latest.as_second()).ok();
        let lines = self.open(Excerpt { since, ..Excerpt::default() }, true).await?;
        Ok(lines.try_filter(move |line| std::future::ready(Some(line.at) > seen)).boxed_local())
    }

    async fn open(
        &mut self,
        excerpt: Excerpt,
        follow: bool,
    ) -> Result<LocalBoxStream<'_, Result<Line>>> {
        let lines = match &mut self.origin {
            Origin::Container { pods, container } => {
                let params = LogParams {
                    container: container.clone(),
                    follow,
                    previous: excerpt.previous,
                    since_time: excerpt.since,
                    tail_lines: excerpt.tail.map(i64::from),
                    timestamps: true,
                    ..LogParams::default()
                };
                with_timeout(pods.log_stream(&self.name, &params)).await?.lines().boxed_local()
            }
            Origin::File { path, offset } => {
                let lines = read_complete_lines(path, offset);
                let lines = lines.with_context(|| format!("cannot read {}", path.display()))?;
                futures::stream::iter(lines).map(Ok).boxed_local()
            }
        };
        Ok(lines.map(|line| Ok(parse_line(&line?, &mut self.latest))).boxed_local())
    }
}

/// Parses a line's timestamp. A line without one inherits the previous timestamp.
fn parse_line(line: &str, latest: &mut Timestamp) -> Line {
    let split = line.split_once(' ').and_then(|(time, text)| Some((time.parse().ok()?, text)));
    let (at, text) = split.unwrap_or((*latest, line));
    *latest = at;
    Line { at, text: text.to_owned() }
}

fn read_complete_lines(path: &Path, offset: &mut u64) -> std::io::Result<Vec<String>> {
    let mut file = std::fs::File::open(path)?;
    let length = file.metadata()?.len();
    // A file that has shrunk was rotated.
    let start = if length < *offset { 0 } else { *offset };
    let start = file.seek(SeekFrom::Start(start.max(length.saturating_sub(FILE_BYTES_MAX))))?;
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1));
    *offset = start + bytes.len() as u64;
    Ok(String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect())
}
