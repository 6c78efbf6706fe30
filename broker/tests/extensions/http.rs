//! Hooks on messages published and read over HTTP.

use test_kit::guest::{Module, cases};

use super::Rig;
use crate::http::{Curl, check, listener};

#[test]
fn hooks_change_refuse_and_withhold_messages_of_http() {
    let Some((table, address)) = listener("") else { return };
    let sign = "(call $write PAYLOAD '{PAYLOAD} by {CLIENT_ID}') PASS";
    let module = Module::new()
        .hook(
            "publish",
            &cases(
                "PAYLOAD",
                &[("bad", "REFUSE"), ("coded", "(call $set_number CODE 0x83L) REFUSE")],
                sign,
            ),
        )
        .hook("deliver", &cases("TOPIC", &[("secret", "REFUSE")], "PASS"));
    let _rig = Rig::started(&[("x", &module.bytes(), &format!("topics = ['#']\n{table}"))]);
    let curl = Curl::plain(address);
    for (curl, payload) in [(&curl, "plain"), (&curl.key("k"), "keyed")] {
        check(&curl.post("/topics/t", "bad"), 403, "");
        check(&curl.post("/topics/t", "coded"), 403, "");
        check(&curl.post("/topics/t?retain=true", payload), 202, "");
        check(&curl.get("/retained/t"), 200, &format!("{payload} by #http"));
    }
    check(&curl.post("/topics/secret?retain=true", "x"), 202, "");
    check(&curl.get("/retained/secret"), 404, "");
}
