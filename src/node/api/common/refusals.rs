//! The refusals of requests whose response has one error code, and perhaps a message, for all.

/// Implements [`Refuse`](crate::serve::Refuse) for such requests of one subject. After `with` comes
/// the function that creates the message.
#[macro_export]
macro_rules! refusals {
    ($subject:ty: $($request:ident $(with $message:ident)?;)+) => { $(
        impl $crate::serve::Refuse<$subject> for $request {
            type Response = <Self as kafka_protocol::protocol::Request>::Response;

            fn refuse(&self, _: i16, refusal: &barnabas_protocol::error::Refusal) -> Self::Response {
                Self::Response::default()
                    .with_error_code(refusal.code.code())
                    $(.with_error_message($message(refusal)))?
            }
        }
    )+ };
}
