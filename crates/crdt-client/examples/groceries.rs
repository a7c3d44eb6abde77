//! A server and a device: `cargo run -p crdt-client --example groceries`.

use crdt::{Crdt, ResettableCounter, Text, Unknown};
use crdt_client::Client;
use replica_runtime::sync::{Access, AccessRequest};
use replica_runtime::{Documents, Node};

#[derive(Crdt)]
struct Note {
    body: Text,
    likes: ResettableCounter,
    rest: Unknown,
}

async fn authorise(request: AccessRequest) -> Access {
    match request.token.as_str() {
        "secret" => Access::Write,
        _ => Access::Denied,
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The server. For a cluster, list all nodes here and run this part on each.
    let node = Node::builder(1).peers([(1, "127.0.0.1:7201")]);
    let node: Node<Documents> = node.data_dir("notes-data/node").start().await?;
    let server = node.sync_server(authorise).documents::<Note>("notes/");
    tokio::spawn(server.serve(tokio::net::TcpListener::bind("127.0.0.1:8201").await?));

    // The device.
    let client = Client::open("notes-data/device", ["ws://127.0.0.1:8201"], "secret").await?;
    let note = client.document::<Note>("notes/groceries").await?;
    note.change(|note| note.body().push_str("milk\n")); // works offline
    note.stored().await?; // on a majority's disks
    note.read(|note| print!("{}", note.body));
    client.close().await?;
    node.shutdown().await?;
    Ok(())
}
