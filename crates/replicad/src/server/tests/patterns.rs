//! Patterns that take long to match.

use super::removals::converse;
use super::*;

#[tokio::test]
async fn other_clients_are_served_while_a_slow_pattern_is_matched() {
    let fake = Arc::new(Fake::default());
    let name = "a".repeat(4_000);
    converse(
        &fake,
        &format!("SADD s {name}\nHSET h {name} v\nSET {name} v\n"),
    )
    .await;
    let long = "b".repeat(1_000);
    for (command, pattern) in [
        ("SSCAN s 0 MATCH #", format!("*{}b", &name[..1_000])),
        (
            "MULTI\nHSCAN h 0 MATCH #\nEXEC",
            format!("*{}b*", "?".repeat(1_000)),
        ),
        ("SCAN 0 MATCH #", format!("*[{long}]")),
        ("KEYS #", format!("*[^{long}]b")),
    ] {
        let slow = command.replace('#', &pattern) + "\n";
        let mut served = 0;
        let others = async {
            loop {
                assert_eq!(converse(&fake, "PING\n").await, "+PONG\r\n");
                served += 1;
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            reply = converse(&fake, &slow) => assert!(reply.ends_with("*0\r\n"), "{reply}"),
            () = others => {}
        }
        assert!(served >= 10, "{command}: {served}");
    }
}
