//! An extension with every hook and every service, and its unit tests.
//!
//! The tests of `kubectl mqtt extension` also build this file as a module, and run it on the real host.

use std::time::Duration;

use dunlin_extension::*;

export!(start, connect, authenticate, authorise, subscribe, unsubscribe);
export!(publish, deliver, disconnect, timer, event);

const MINUTE: Duration = Duration::from_secs(60);

fn start(start: &Start) -> Result {
    let limit: i64 = broker::setting("limit").map_or(Ok(2), |text| text.parse())?;
    store::set("limit", limit.to_le_bytes(), None)?;
    log::debug(format!("{} takes {limit} messages a minute", start.broker()));
    Ok(())
}

fn connect(client: &Connect) -> Result<Verdict> {
    if client.protocol() != Some(5) || client.keep_alive() == 0 || !client.clean_start() {
        return Ok(Verdict::refuse_with(code::BANNED, "use MQTT 5.0 with a Keep Alive"));
    }
    let way = [client.listener(), client.address(), client.certificate()];
    client.set_attribute("way", way.map(|part| part.unwrap_or("-")).join(","))?;
    Ok(Verdict::Pass)
}

fn authenticate(login: &mut Authenticate) -> Result<Login> {
    if login.method() == Some("ECHO") {
        return Ok(match login.state() {
            Some(nonce) if login.password() == Some(nonce) => Login::Allow,
            Some(_) => Login::refuse("that is no echo"),
            None => {
                let nonce = broker::random::<8>()?;
                login.set_reply(nonce);
                login.set_state(nonce);
                Login::Challenge
            }
        });
    }
    let (Some(name), Some(password)) = (login.username(), login.password()) else {
        return Ok(Login::Pass);
    };
    let token = String::from_utf8(broker::secret("token").ok_or("the secret token is missing")?)?;
    let url = format!("https://login.example/check?user={}", http::encode(name));
    let response = http::post(url, password).header("x-token", token).send()?;
    if response.status != 200 {
        return Ok(Login::refuse(format!("the service says {}", response.status)));
    }
    login.set_username(name.to_lowercase());
    response.text()?.split(',').for_each(|group| login.add_group(group));
    login.set_lifetime(MINUTE);
    Ok(Login::Allow)
}

fn authorise(right: &mut Authorise) -> Result<bool> {
    right.set_lifetime(Duration::from_millis(1500));
    Ok(right.action() == Action::Receive && right.groups().any(|group| group == right.topic()))
}

fn subscribe(subscription: &mut Subscribe) -> Result<Verdict> {
    subscription.set_filter(format!("tenant/{}", subscription.filter()));
    subscription.limit_qos(1);
    Ok(Verdict::Pass)
}

fn unsubscribe(subscription: &mut Unsubscribe) -> Result<Verdict> {
    subscription.set_filter(format!("tenant/{}", subscription.filter()));
    Ok(Verdict::Pass)
}

fn publish(message: &mut Publish) -> Result<Verdict> {
    assert!(message.payload() != b"panic", "it was told to {}", message.text()?);
    let limit = store::get("limit")?.ok_or("it has not started")?;
    if store::add(message.client_id(), 1, Some(MINUTE))? > i64::from_le_bytes(limit[..].try_into()?)
    {
        broker::disconnect(message.client_id())?;
        return Ok(Verdict::refuse_with(code::QUOTA_EXCEEDED, "too many messages"));
    }
    if let Some(topic) = message.response_topic() {
        let reply = Publication {
            correlation_data: message.correlation_data().unwrap_or_default().into(),
            properties: vec![("qos".into(), message.qos().to_string())],
            content_type: "text/plain".into(),
            retain: true,
            ..Publication::new(topic, message.payload().len().to_string())
        };
        reply.send()?;
    }
    let unit = broker::retained("unit")?.unwrap_or_default();
    message.set_payload([message.payload(), &unit].concat());
    message.remove_property("secret");
    message.add_property("end", message.text()?.chars().last().unwrap_or('-').to_string());
    message.set_topic(format!("checked/{}", message.level(1).unwrap_or("all")));
    let retain = !message.retain();
    message.set_retain(retain);
    message.set_expiry(Some(MINUTE));
    message.set_utf8(true);
    metrics::count("checked", 1);
    Ok(Verdict::Pass)
}

fn deliver(message: &mut Deliver) -> Result<Verdict> {
    if message.property("only").is_some_and(|name| Some(name) != message.username()) {
        return Ok(Verdict::Discard);
    }
    message.clear_properties();
    Ok(Verdict::Pass)
}

fn disconnect(client: &Disconnect) -> Result {
    store::delete(client.client_id())?;
    let way = String::from_utf8(client.attribute("way")?.unwrap_or_default())?;
    log::warning(format!("{} has left by {way}: {}", client.client_id(), client.reason()));
    Ok(())
}

fn timer(timer: &Timer) -> Result {
    metrics::gauge("has_clock", (broker::now_ms() > 0).into());
    if timer.is_leader() { broker::publish("alive", timer.broker()) } else { Ok(()) }
}

fn event(event: &Event) -> Result {
    log::info(format!("{} {}", event.topic(), event.json()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use dunlin_extension::http::Response;
    use dunlin_extension::testing::{Broker, Sample};

    use super::*;

    #[test]
    fn a_hook_changes_its_message_and_answers_a_request() -> Result {
        let broker = Broker::new().retained("unit", "C");
        start(&Start::new())?;
        let mut message = Publish::new("plant/7", "21").with_qos(2);
        message.add_property("secret", "x");
        message.add_property("kept", "y");
        message.set_response_topic("replies");
        message.set_correlation_data([1]);
        assert_eq!(publish(&mut message)?, Verdict::Pass);
        assert_eq!((message.topic(), message.text()?), ("checked/7", "21C"));
        assert_eq!(Vec::from_iter(message.properties()), [("kept", "y"), ("end", "C")]);
        assert!(message.retain() && message.is_utf8() && message.expiry() == Some(MINUTE));
        let [reply] = &broker.published()[..] else { panic!("{:?}", broker.published()) };
        assert_eq!((&*reply.topic, &*reply.correlation_data), ("replies", &[1][..]));
        assert_eq!(broker.metric("checked"), Some(1));
        message.set_response_topic("replies/#");
        assert!(publish(&mut message).unwrap_err().to_string().contains("nobody can publish"));
        Ok(())
    }

    #[test]
    fn a_counter_of_the_store_ends_with_its_window_or_its_deletion() -> Result {
        let broker = Broker::new().setting("limit", "1");
        start(&Start::new())?;
        let passes = || publish(&mut Publish::new("a", "")).unwrap() == Verdict::Pass;
        assert!(passes());
        broker.advance(MINUTE / 2);
        assert!(!passes());
        assert_eq!(broker.disconnected(), ["test"]);
        broker.advance(MINUTE / 2);
        assert!(passes());
        disconnect(&Disconnect::new("normal"))?;
        assert!(passes());
        Broker::new().setting("limit", "many");
        assert!(start(&Start::new()).is_err() && store::get("limit")?.is_none());
        Ok(())
    }

    #[test]
    fn a_login_queries_a_service_and_fails_without_one() -> Result {
        let broker = Broker::new().secret("token", "t");
        let mut login = Authenticate::new("Ann&Bo", "pw");
        assert!(authenticate(&mut login).unwrap_err().to_string().contains("nothing answers"));
        let broker = broker.http("https://login.example/", Response::new(200, "a,b"));
        assert_eq!(authenticate(&mut login)?, Login::Allow);
        assert_eq!((login.username(), login.given_groups()), (Some("ann&bo"), vec!["a", "b"]));
        assert_eq!(login.given_lifetime(), Some(MINUTE));
        let sent = http::post("https://login.example/check?user=Ann%26Bo", "pw");
        assert_eq!(broker.requests()[1], sent.header("x-token", "t"));
        broker.http("https://login.example/check", Response::new(403, ""));
        assert_eq!(authenticate(&mut login)?, Login::refuse("the service says 403"));
        Ok(())
    }

    #[test]
    fn an_auth_exchange_keeps_its_state() -> Result {
        let mut login = Authenticate::new("ann", "").with_method("ECHO");
        assert_eq!(authenticate(&mut login)?, Login::Challenge);
        assert_eq!(authenticate(&mut login)?, Login::refuse("that is no echo"));
        let echo = login.given_reply().ok_or("no reply")?.to_vec();
        assert_eq!(authenticate(&mut login.with_password(echo))?, Login::Allow);
        Ok(())
    }

    #[test]
    fn authorization_subscribe_and_deliver_hooks_see_their_client() -> Result {
        let mut right = Authorise::new(Action::Receive, "b").with_group("a").with_group("b");
        assert!(authorise(&mut right)?);
        assert_eq!(right.given_lifetime(), Some(Duration::from_secs(2)));
        assert!(!authorise(&mut Authorise::new(Action::Publish, "b").with_group("b"))?);
        for (wanted, granted) in [(0, 0), (2, 1)] {
            let mut subscription = Subscribe::new("#").with_qos(wanted);
            subscribe(&mut subscription)?;
            assert_eq!((subscription.filter(), subscription.qos()), ("tenant/#", granted));
        }
        let mut message = Deliver::new("a", "1");
        message.add_property("only", "ann");
        assert_eq!(deliver(&mut message)?, Verdict::Discard);
        let mut message = message.with_username("ann");
        assert_eq!((deliver(&mut message)?, message.properties().count()), (Verdict::Pass, 0));
        Ok(())
    }

    #[test]
    fn attributes_the_timer_and_events_reach_the_log_and_the_broker() -> Result {
        let broker = Broker::new();
        assert_ne!(connect(&Connect::new("test"))?, Verdict::Pass);
        connect(
            &Connect::new("test").with_keep_alive(5).with_clean_start(true).with_listener("tls"),
        )?;
        disconnect(&Disconnect::new("kicked"))?;
        event(&Event::new("$events/x", "{}"))?;
        assert_eq!(
            broker.log(),
            ["warning: test has left by tls,-,-: kicked", "info: $events/x {}"]
        );
        timer(&Timer::new(false))?;
        timer(&Timer::new(true))?;
        assert_eq!(broker.published(), [Publication::new("alive", "test")]);
        Ok(())
    }
}
