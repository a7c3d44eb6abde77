//! The nodes of the browser demo, which `web/run demo` starts, and a device for the terminal.
//!
//! The device reads JSON values, one per line. It appends a string to the document, and fills in
//! any other value as a template. It then waits until the cluster has stored the change, and prints
//! the document. Both programs stop at the end of their input.

mod card;

use crdt::view::View;
use crdt::{Edit, OrJson, RecordJson, RichText, Tree};
use crdt_client::{Client, DocumentType};
use replica_runtime::sync::{Access, AccessRequest};
use replica_runtime::{Documents, Node};
use serde_json::Value;
use std::{env, io};
use tokio::net::TcpListener;

use card::{Card, CardEdit as _};

type Outcome = Result<(), Box<dyn std::error::Error>>;

const USAGE: &str = "usage: notes node DIR ID ADDRESS ORIGIN PEER..., notes device DIR NAME URL...";

#[tokio::main]
async fn main() -> Outcome {
    let arguments = Vec::from_iter(env::args().skip(1));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["node", dir, id, address, origin, ref peers @ ..] => {
            node(dir, id.parse()?, address, origin, peers).await
        }
        ["device", dir, name, ref urls @ ..] if name.starts_with("cards/") => {
            device::<Card>(dir, name, urls, |card, text| card.body().push_str(text)).await
        }
        ["device", dir, name, ref urls @ ..] => {
            device::<RichText>(dir, name, urls, |note, text| note.push_str(text)).await
        }
        _ => Err(USAGE.into()),
    }
}

/// A real application verifies a signed token or looks up a session here.
async fn authorise(request: AccessRequest) -> Access {
    match request.token.as_str() {
        "writer" => Access::Write,
        "reader" => Access::Read,
        _ => Access::Denied,
    }
}

async fn node(dir: &str, id: u32, address: &str, origin: &str, peers: &[&str]) -> Outcome {
    let node = Node::builder(id).peers((1..).zip(peers)).data_dir(dir);
    let node: Node<Documents> = node.start().await?;
    let server = (node.sync_server(authorise).allow_origin(origin))
        .documents::<RichText>("notes/")
        .documents::<OrJson>("lists/")
        .documents::<RecordJson>("records/")
        .documents::<Tree<RecordJson>>("boards/")
        .documents::<Card>("cards/");
    tokio::spawn(server.serve(TcpListener::bind(address).await?));
    let starting = node.clone();
    tokio::spawn(async move {
        match starting.ready().await {
            Ok(()) => println!("ready"),
            Err(error) => println!("{error}"),
        }
    });
    io::copy(&mut io::stdin(), &mut io::sink())?;
    node.shutdown().await?;
    Ok(())
}

async fn device<T: DocumentType + View + Send>(
    dir: &str,
    name: &str,
    urls: &[&str],
    append: fn(&mut Edit<'_, T>, &str),
) -> Outcome {
    let client = Client::open(dir, urls.iter().copied(), "writer").await?;
    let document = client.document::<T>(name).await?;
    document.set_presence("a terminal")?;
    document.synced().await?;
    for line in io::stdin().lines() {
        match serde_json::from_str(&line?)? {
            Value::String(text) => document.change(|edit| append(edit, &text)),
            template => document.update(|it| it.fill_template(&template))?,
        }
        document.stored().await?;
        println!("{}", document.read(|it| it.to_json())?);
    }
    Ok(client.close().await?)
}
