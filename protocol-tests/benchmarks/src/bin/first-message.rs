//! Prints how long new consumer groups wait for their first message (`scripts/first-message`).

use std::time::Instant;

use protocol_tests::BrokerKind;
use protocol_tests::first_message::{FirstMessage, GroupClient, measure};

fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let has = |word: &str| words.iter().any(|it| it == word);
    let kind = if has("--apache-kafka") {
        BrokerKind::ApacheKafka
    } else {
        BrokerKind::Barnabas
    };
    for client in GroupClient::ALL {
        let messages = measure(kind, client, 10);
        let times: Vec<String> = messages
            .iter()
            .map(|message| format!("{:.0}", message.ms))
            .collect();
        println!("{kind:?} {client:?}: {} ms", times.join(" "));
        if has("--timeline") {
            messages.iter().take(2).for_each(print_timeline);
        }
    }
}

fn print_timeline(message: &FirstMessage) {
    let ms = |at: Instant| {
        at.saturating_duration_since(message.subscribed)
            .as_secs_f64()
            * 1e3
    };
    for request in &message.requests {
        let answered = request
            .answered_at
            .map_or_else(|| "later".to_owned(), |at| format!("{:6.1}", ms(at)));
        println!(
            "  {:6.1} to {answered}  connection {}  {} v{}",
            ms(request.sent_at),
            request.connection,
            request.api_name(),
            request.version
        );
    }
    println!("  {:6.1} the message", message.ms);
}
