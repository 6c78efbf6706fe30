//! Tests `whoami`, `token` and `binding`.

use anyhow::{Result, ensure};

use super::check;

#[test]
fn tokens_and_bindings_are_made_listed_and_removed() -> Result<()> {
    check(async |ctl, _| {
        ctl.says("whoami", 0, &["mqtt-operator", "administrator"])?;
        let token = ctl.soon_says("token create ci --role viewer --lifetime 30d", 0, &[]).await?;
        ensure!(token.starts_with("dunlin_ci_") && token.lines().count() == 1, "{token}");
        let listed = &ctl.json("token list")?["items"][0];
        let end = listed["created_at"].as_i64().map(|start| start + 30 * 86_400);
        ensure!(listed["role"] == "viewer" && listed["expires_at"].as_i64() == end, "{listed}");
        ctl.says("token create ci --role viewer", 2, &["error: the token ci exists"])?;
        ctl.says("token create x --role root", 2, &["viewer, operator, administrator"])?;
        ctl.says("token create x --role viewer --lifetime 1y", 2, &["365d"])?;
        ctl.says("token revoke ci", 0, &["revoked"])?;
        ctl.says("token list", 0, &["there are no tokens"])?;

        ctl.says("binding set k8s:ada", 2, &["--role"])?;
        ctl.says("binding set k8s:ada --lock-out", 0, &["locked out"])?;
        ctl.says("binding list", 0, &["k8s:ada", "none"])?;
        ctl.says("binding remove k8s:ada", 0, &[])?;
        ctl.says("binding remove k8s:ada", 2, &["there is no"]).map(drop)
    })
}
