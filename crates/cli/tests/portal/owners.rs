//! The tokens of two owners see nothing of each other, in any method.

use prost_reflect::MethodDescriptor;
use roadstead_wire::json::methods;
use serde_json::{Map, Value, json};

use super::{Caller, World, place};

/// A word in everything that belongs to the other owner, except in the names that the requests contain.
const PRIVATE: &str = "bolt";

/// A request that names a tenant or a token wherever it can.
fn request(method: &MethodDescriptor, name: &str) -> Value {
    let value = |field: &str| match field {
        "name" | "tenant" | "original" => Some(json!(name)),
        "names" | "tenants" => Some(json!([name])),
        "spec" => Some(json!({"owner": "acme", "class": "shop-small", "version": "1.0.0"})),
        "withInitialState" => Some(json!(true)),
        "timeout" => Some(json!("0.001s")),
        _ => None,
    };
    let input = method.input();
    let fields = input.fields().filter_map(|field| Some((field.json_name().to_owned(), value(field.json_name())?)));
    Value::Object(fields.collect::<Map<_, _>>())
}

/// The status and the lines of an answer; of a stream, the lines of the initial state.
async fn answer(caller: &Caller, method: &MethodDescriptor, request: &Value) -> (u16, Vec<Value>) {
    let (mut answer, mut lines) = (caller.post(method.name(), request).await, Vec::new());
    while let Some(line) = answer.line().await {
        let is_last = line["initialStateComplete"] == true;
        lines.push(line);
        if is_last {
            break;
        }
    }
    (answer.status(), lines)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_cannot_tell_another_owners_tenant_from_a_missing_one() {
    let world = World::start(1).await;
    let (acme, bolt) = (world.caller("ours", "acme").await, world.caller("theirs", PRIVATE).await);
    acme.call("PlaceTenant", &place("ours", "acme")).await;
    let mut theirs = place("theirs", PRIVATE);
    theirs["spec"]["hostnames"] = json!([format!("{PRIVATE}.example")]);
    theirs["spec"]["values"] = json!({"theme": PRIVATE});
    let spec = bolt.call("PlaceTenant", &theirs).await["tenant"]["spec"].take();

    let mut walked = 0;
    // Names are shared, so PlaceTenant reveals that a name is taken.
    for method in methods().filter(|method| method.name() != "PlaceTenant") {
        let (status, lines) = answer(&acme, &method, &request(&method, "theirs")).await;
        let (missing_status, missing) = answer(&acme, &method, &request(&method, "missing")).await;
        let cause = |lines: &[Value]| [lines[0]["error"]["reason"].clone(), lines[0]["verdicts"][0]["reason"].clone()];
        assert_eq!((status, cause(&lines)), (missing_status, cause(&missing)), "{}", method.name());
        let text = json!([lines, missing]).to_string();
        assert!(status < 500 && !text.contains(PRIVATE) && !json!(missing).to_string().contains("theirs"), "{}: {text}", method.name());
        walked += usize::from(status == 200 || lines[0]["error"]["reason"] == "NOT_FOUND");
    }
    assert!(walked >= 15, "only {walked} methods have got as far as looking for tenants");
    let tenant = bolt.call("GetTenant", &json!({"name": "theirs"})).await["tenant"].take();
    assert_eq!(tenant["spec"], spec);
    assert!(["PHASE_PLACED", "PHASE_RUNNING"].iter().any(|phase| tenant["status"]["phase"] == *phase), "{tenant}");
    world.stop().await;
}
