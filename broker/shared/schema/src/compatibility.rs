//! Compatibility checks among a schema's versions, and against the applied schema.

use broker_config::{Compatibility, SchemaVersion};

use crate::format::CanRead;
use crate::schema::{Schema, SchemaError, Version, path_of};

impl Schema {
    /// Checks each version against the compatibility mode. Returns warnings about changes that may
    /// break a reader, followed by [`Self::warnings`]. A new version is also compared with the
    /// applied schema, `in_effect`.
    ///
    /// # Errors
    /// The first incompatible version, with the breaking change.
    pub fn check_compat(&self, in_effect: Option<&Self>) -> Result<Vec<String>, SchemaError> {
        use Compatibility as C;
        let (is_backward, is_forward, is_transitive) = match self.spec().compatibility {
            C::None => return Ok(self.warnings()),
            C::Backward => (true, false, false),
            C::Forward => (false, true, false),
            C::Full => (true, true, false),
            C::BackwardTransitive => (true, false, true),
            C::ForwardTransitive => (false, true, true),
            C::FullTransitive => (true, true, true),
        };
        let mut warnings = Vec::new();
        for (at, new) in self.versions.iter().enumerate().rev() {
            let count = if is_transitive { usize::MAX } else { 1 };
            let own = self.versions[at + 1..].iter().take(count);
            let former = in_effect.map(|in_effect| self.replaced(new, in_effect, count));
            for old in own.chain(former.into_iter().flatten()) {
                let ways = [(is_backward, "backward", new, old), (is_forward, "forward", old, new)];
                for (_, way, reader, writer) in ways.into_iter().filter(|(is_due, ..)| *is_due) {
                    let (subject, with) =
                        (new.number, format!("{way} compatible with version {}", old.number));
                    match reader.format.reads(&*writer.format) {
                        CanRead::Yes => {}
                        CanRead::Perhaps(change) => {
                            warnings.push(format!("version {subject} may not be {with}: {change}"));
                        }
                        CanRead::No(change) => {
                            let message = format!(
                                "version {subject} is not {with}: {change}; undo that change, or \
                                 choose another compatibility"
                            );
                            return Err(SchemaError::new(path_of(self.spec(), new.index), message));
                        }
                    }
                }
            }
        }
        warnings.dedup();
        warnings.extend(self.warnings());
        Ok(warnings)
    }

    /// The applied versions that this edit removes or changes, among the `count` before `new`.
    fn replaced<'a>(&self, new: &Version, in_effect: &'a Self, count: usize) -> Vec<&'a Version> {
        let is_new = |version: &Version| in_effect.version(version.number).is_none();
        if !is_new(new) {
            return Vec::new();
        }
        let is_earlier = |version: &&Version| version.number < new.number;
        let mut earlier: Vec<_> =
            in_effect.versions.iter().filter(is_earlier).take(count).collect();
        if earlier.is_empty() {
            // Choosing a lower version number must not bypass the check.
            let removed =
                in_effect.versions.iter().filter(|old| self.version(old.number).is_none());
            earlier.extend(removed.take(count));
        }
        let mut other_new = self.versions.iter().filter(is_earlier).filter(|it| is_new(it));
        let nearest_new = other_new.next().filter(|_| count == 1);
        earlier.retain(|old| {
            let is_kept = self
                .version(old.number)
                .is_some_and(|own| self.definition(own) == in_effect.definition(old));
            let has_one_between = nearest_new
                .is_some_and(|between| old.number < between.number || old.number > new.number);
            !is_kept && !has_one_between
        });
        earlier
    }

    fn definition(&self, version: &Version) -> SchemaVersion {
        SchemaVersion { retired: false, ..self.spec().versions[version.index].clone() }
    }
}
