//! Resolves the schemas that a rule's SQL uses. Messages stay queued while one is missing.

use broker_schema::Schemas;

use super::Running;

impl Running<'_> {
    /// Waits until the named schemas are there. `None`: the SQL uses none. Cancel-safe.
    pub(super) async fn schemas(&self) -> Option<Schemas> {
        self.evaluator.rule.query.schemas()?;
        self.trail.rest();
        let (mut problem, mut changes) =
            (self.context.health.problem(), self.context.site.schemas.watch());
        loop {
            match self.settled_schemas().await {
                Ok(schemas) => return schemas,
                Err(fault) => problem.set(fault),
            }
            // The site holds the sender.
            let _ = changes.changed().await;
        }
    }

    /// The schemas of all records that this broker has applied, or why the rule can't work with them.
    pub(super) async fn settled_schemas(&self) -> Result<Option<Schemas>, String> {
        let Some(names) = self.evaluator.rule.query.schemas() else { return Ok(None) };
        let site = &self.context.site;
        let schemas = site.schemas.settled(&site.meta).await;
        for name in names {
            let missing = || format!("there is no schema {name:?}: create it, or correct the name");
            if let Some(problem) = schemas.get(name).ok_or_else(missing)?.problem() {
                return Err(format!("this broker cannot compile the schema {name:?}: {problem}"));
            }
        }
        Ok(Some(schemas))
    }
}
