//! Shopping carts, replicated across three processes. Run it in three terminals, with the IDs 1 to 3:
//!
//! ```sh
//! cargo run --example cart -- 1 cart-1 127.0.0.1:7101 127.0.0.1:7102 127.0.0.1:7103
//! ```
//!
//! Type `ada milk` to add milk to Ada's cart, and `ada` to show the cart.

use replica_runtime::{Node, crdt::Lattice};
use serde::{Deserialize, Serialize};
use std::{cmp::Ordering, collections::BTreeSet, error::Error};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Cart {
    items: BTreeSet<String>,
}

impl Lattice for Cart {
    fn join(&mut self, other: &Self) -> bool {
        let before = self.items.len();
        self.items.extend(other.items.iter().cloned());
        self.items.len() > before
    }
}

impl PartialOrd for Cart {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let mine = &self.items;
        let theirs = &other.items;
        match (mine.is_subset(theirs), mine.is_superset(theirs)) {
            (false, false) => None,
            (is_below, is_above) => Some(is_above.cmp(&is_below)),
        }
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, id, dir, addresses @ ..] = &args[..] else {
        return Err("usage: cart ID DIRECTORY ADDRESS ADDRESS ADDRESS".into());
    };
    let builder = Node::builder(id.parse()?).peers((1..).zip(addresses));
    let node = builder.data_dir(dir).start::<Cart>().await?;
    node.ready().await?;
    println!("ready");

    for line in std::io::stdin().lines() {
        let result = match line?.split_whitespace().collect::<Vec<_>>()[..] {
            [user] => node.get(user).await.map(Option::unwrap_or_default),
            [user, item] => {
                let add = |cart: &mut Cart| {
                    cart.items.insert(item.to_owned());
                    cart.clone()
                };
                node.update(user, add).await
            }
            _ => {
                println!("type `USER` or `USER ITEM`");
                continue;
            }
        };
        match result {
            Ok(cart) => println!("{:?}", cart.items),
            Err(error) => println!("error: {error}"),
        }
    }
    node.shutdown().await?;
    Ok(())
}
