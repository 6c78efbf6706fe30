//! Resolves the schemas that a rule's SQL uses. Messages stay queued while one is missing.

use broker_schema::Schemas;

use super::Running;

impl Running<'_> {
    /// Waits until the named schemas are there. `None`: the SQL uses none. Cancel-safe.
    pub(super) async fn wait_for_schemas(&self) -> Option<Schemas> {
        self.evaluator.rule.query.schemas()?;
        self.crash_marker.clear();
        let (mut problem, mut changes) =
            (self.context.health.new_problem_slot(), self.context.env.schemas.watch());
        loop {
            match self.applied_schemas().await {
                Ok(schemas) => return schemas,
                Err(fault) => problem.set(fault),
            }
            // The site holds the sender.
            let _ = changes.changed().await;
        }
    }

    /// The schemas of all records that this broker has applied, or why the rule can't work with them.
    pub(super) async fn applied_schemas(&self) -> Result<Option<Schemas>, String> {
        let Some(names) = self.evaluator.rule.query.schemas() else { return Ok(None) };
        let site = &self.context.env;
        let schemas = site.schemas.wait_until_compiled(&site.raft).await;
        for name in names {
            let missing = || format!("there is no schema {name:?}: create it, or correct the name");
            if let Some(problem) = schemas.get(name).ok_or_else(missing)?.problem() {
                return Err(format!("this broker cannot compile the schema {name:?}: {problem}"));
            }
        }
        Ok(Some(schemas))
    }
}
