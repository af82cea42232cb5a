//! The recipes that notify people.

use std::{
    collections::HashSet,
    process::Stdio,
    sync::{Arc, Mutex, mpsc},
};

use axum::{Router, extract::Path, http::StatusCode, routing::post};
use kailash_test_support::process::ChildProcess;
use serde_json::{Value, json};

use super::{append, recipe};

#[tokio::test(flavor = "multi_thread")]
async fn chat_recipe_posts_a_line_as_text_after_a_server_error() {
    let (sender, requests) = mpsc::channel();
    let has_failed = Arc::new(Mutex::new(HashSet::new()));
    let receive = move |Path(chat): Path<String>, body: String| async move {
        let is_first = has_failed.lock().unwrap().insert(chat.clone());
        if is_first {
            return StatusCode::INTERNAL_SERVER_ERROR;
        }
        sender.send((chat, body)).unwrap();
        StatusCode::OK
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async { axum::serve(listener, Router::new().route("/{chat}", post(receive))).await });
    let folder = recipe("chat");
    append(&folder, "alarms.log", "<!channel> & \"oven\"\n");
    let mut command = folder.command(&["flow", "run", "flow.yaml"]);
    command.envs(
        ["SLACK", "TEAMS", "NTFY"]
            .map(|chat| (format!("KAILASH_VAR_{chat}"), format!("http://{address}/{chat}"))),
    );
    let flow = ChildProcess::start(command.stdout(Stdio::null()));
    let mut received = Vec::new();
    super::wait_for(&flow, "each chat has the line", || {
        received.extend(requests.try_iter());
        received.len() == 3
    });
    received.sort();
    let json = |index: usize| serde_json::from_str::<Value>(&received[index].1).unwrap();
    assert_eq!(received[0].1, "<!channel> & \"oven\"");
    assert_eq!(json(1)["text"], "&lt;!channel&gt; &amp; \"oven\"");
    assert_eq!(json(2)["attachments"][0]["content"]["body"][0]["inlines"][0]["text"], received[0].1);
}

mod needs_aiosmtpd {
    use kailash_test_support::{free_address, site::python_server};

    use super::{
        super::{Folder, start, wait_for},
        *,
    };

    #[test]
    fn mail_recipe_sends_the_alarm_when_the_server_is_back() {
        let server = free_address();
        let folder = recipe("mail");
        let vars =
            [format!("meter={}", free_address()), format!("server=smtp://{server}"), "patience=0.1s".into()];
        let flow = start(&folder, &vars.iter().flat_map(|var| ["--var", var]).collect::<Vec<_>>());
        wait_for(&flow, "the first attempt fails", || flow.log().contains(&server));
        let mail = python_server("smtp", &[&server]).expect_line("mail ");
        let mail: Value = serde_json::from_str(&mail).unwrap();
        assert_eq!(mail["headers"]["Subject"], "Low voltage in hall 2");
    }

    #[test]
    fn item_is_no_recipient() {
        let address = free_address();
        let mut server = python_server("smtp", &[&address]);
        let config = json!({
            "server": format!("smtp://{address}"), "from": "a@plant.example", "to": "b@plant.example", "subject": "s",
            "text": "{{ item }}", "attachments": ["lines.txt"],
        });
        let read = json!({"type": "TextReader", "config": {"file_path": "lines.txt", "follow": true}});
        let nodes = json!({"read": read, "mail": {"type": "SendEmail", "from": "read", "config": config}});
        let folder = Folder::with("flow.yaml", json!({"format": "2.0", "nodes": nodes}).to_string());
        folder.write("lines.txt", "stranger@else.example\n");
        let _flow = start(&folder, &[]);
        let mail: Value = serde_json::from_str(&server.expect_line("mail ")).unwrap();
        assert_eq!(mail["recipients"], json!(["b@plant.example"]));
    }
}
