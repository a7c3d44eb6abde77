//! Runs one copy of the shop: `SHOP_SECRET=... cargo run -p shop -- LISTEN SEED [GRACE_SECONDS]`.
//!
//! Each line of the standard input is a command of [`execute`], and gets one line as its reply. The copy
//! shuts down when the input ends.

use replica_runtime::{Error, LastWriterWins, Node};
use shop::Shop;
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [listen, seed, rest @ ..] = &arguments[..] else {
        return Err("usage: shop LISTEN SEED [GRACE_SECONDS]".into());
    };
    let secret = std::env::var("SHOP_SECRET")
        .map_err(|_| "set SHOP_SECRET to the output of `openssl rand -hex 32`")?;
    let mut builder = Node::gossip([seed])
        .listen(listen)
        .cluster_name("shop")
        .secret(secret);
    if let Some(seconds) = rest.first() {
        builder = builder.purge_tombstones_after(Duration::from_secs(seconds.parse()?));
    }
    let node = builder.start().await?;
    let shop = Shop::open(&node, listen).await?;
    // The node runs on the runtime's other threads.
    for line in std::io::stdin().lines() {
        let reply = execute(&node, &shop, &line?).await;
        println!(
            "{}",
            reply.unwrap_or_else(|error| format!("error: {error}"))
        );
    }
    Ok(node.shutdown().await?)
}

async fn execute(
    node: &Node<LastWriterWins<bool>>,
    shop: &Shop,
    line: &str,
) -> Result<String, Error> {
    let done = |()| "ok".to_owned();
    Ok(match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["on", flag] => done(shop.set_flag(flag, true).await?),
        ["off", flag] => done(shop.set_flag(flag, false).await?),
        ["flag", flag] => shop.flag(flag)?.to_string(),
        ["login", token, user] => done(shop.log_in(token, user).await?),
        ["logout", token] => done(shop.log_out(token).await?),
        ["user", token] => shop.user(token).await?.unwrap_or_else(|| "nobody".into()),
        ["request", user] => shop.admit(user).await?.to_string(),
        ["hits", user] => shop.hits(user).await?.to_string(),
        ["endpoints"] => shop.endpoints().join(" "),
        ["unswept"] => node
            .status()
            .collections
            .iter()
            .map(|it| it.unswept_keys)
            .sum::<usize>()
            .to_string(),
        _ => "error: use on, off, flag, login, logout, user, request, hits, endpoints or unswept"
            .into(),
    })
}
