//! Last-writer-wins maps whose value type gains a field.

use crdt::map::LwwMessage;
use crdt::{Lattice as _, LwwMap, LwwReplica, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Old {
    title: u8,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct New {
    title: u8,
    #[serde(default)]
    due: u8,
}

const TASK: New = New { title: 1, due: 5 };

fn through_json<T: DeserializeOwned>(value: &impl Serialize) -> serde_json::Result<T> {
    serde_json::from_slice(&serde_json::to_vec(value)?)
}

#[test]
fn old_member_refuses_a_new_field_and_gets_it_after_its_upgrade() {
    let mut author = LwwReplica::<u8, New>::in_group(7, 1, [1, 2]).unwrap();
    let mut old = LwwReplica::<u8, Old>::in_group(7, 2, [1, 2]).unwrap();
    author.insert(0, TASK, 0).unwrap();
    old.insert(1, Old { title: 2 }, 0).unwrap();
    let message = through_json(&old.message_for(1).unwrap()).unwrap();
    author.receive(&message).unwrap();

    let message = author.message_for(2).unwrap();
    let error = through_json::<LwwMessage<u8, Old>>(&message).unwrap_err();
    assert!(error.to_string().contains("due"), "{error}");
    let packed = rmp_serde::to_vec_named(&message).unwrap();
    assert!(rmp_serde::from_slice::<LwwMessage<u8, Old>>(&packed).is_err());

    let mut upgraded: LwwReplica<u8, New> = through_json(&old).unwrap();
    upgraded.receive(&message).unwrap();
    assert_eq!(upgraded.get(&0), Some(&TASK));
    assert_eq!(*upgraded, *author);
}

#[test]
fn encoded_value_keeps_a_new_field_through_an_old_node() {
    let mut author = LwwMap::<u8, String>::new();
    let delta = author.insert(0, serde_json::to_string(&TASK).unwrap(), Timestamp(1));
    let old: LwwMap<u8, String> = through_json(&delta).unwrap();
    let read: Old = serde_json::from_str(old.get(&0).unwrap()).unwrap();
    assert_eq!(read, Old { title: 1 });

    author.join(&through_json(&old).unwrap());
    let read: New = serde_json::from_str(author.get(&0).unwrap()).unwrap();
    assert_eq!(read, TASK);
}

#[test]
fn field_that_a_type_writes_but_does_not_read_is_accepted() {
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Tagged {
        title: u8,
    }

    let mut author = LwwReplica::in_group(7, 1, [1, 2]).unwrap();
    author.insert(0_u8, Tagged { title: 1 }, 0).unwrap();
    let message = author.message_for(2).unwrap();
    assert_eq!(through_json::<LwwMessage<_, _>>(&message).unwrap(), message);
}

#[test]
fn new_field_is_refused_although_the_message_has_its_name_elsewhere() {
    let mut author = LwwReplica::in_group(7, 1, [1, 2]).unwrap();
    author.insert(0_u8, Old { title: 1 }, 0).unwrap();
    let message = serde_json::to_string(&author.message_for(2).unwrap()).unwrap();
    for name in ["timestamp", "value", "entries", "purged_up_to"] {
        let newer = message.replace(r#""title":1"#, &format!(r#""title":1,"{name}":5"#));
        let error = serde_json::from_str::<LwwMessage<u8, Old>>(&newer).expect_err(name);
        assert!(error.to_string().contains(name), "{error}");
    }
}
