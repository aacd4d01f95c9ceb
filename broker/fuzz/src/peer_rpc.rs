//! A peer RPC, handled by a server without streams. The same bytes are also read as the other JSON that peers
//! exchange: a bootstrap message and a meta command.

use bytes::Bytes;
use consensus::NodeId;
use consensus::formation::Message;
use engine::meta::{MetaCommand, MetaState};
use engine::peer::Request;
use engine::testing;

const ERROR_BYTES_MAX: usize = 1024;

pub fn check(input: &[u8]) {
    if let Some(message) = Message::decode(input) {
        assert_eq!(Message::decode(&message.encode()), Some(message));
    }
    if let Ok(command) = MetaCommand::decode(input) {
        MetaState::default().apply(command);
    }
    match Request::decode(Bytes::copy_from_slice(input)) {
        Ok(request) => handle(request.encode()),
        Err(error) => assert!(error.to_string().len() <= ERROR_BYTES_MAX),
    }
}

fn handle(request: Bytes) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime.expect("a runtime").block_on(async {
        let (engine, _start) = testing::lone_server();
        let answer = engine.handle_peer(NodeId(2), request).await;
        let answer = answer.expect("what was decoded and encoded is understood");
        assert!(serde_json::from_slice::<serde_json::Value>(&answer).is_ok());
    });
}
