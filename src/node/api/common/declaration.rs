//! The macro with which each subject declares its APIs. A subject is a group of related APIs with
//! one table, such as `DataApis`. The code of each handler is compiled in the crate that uses the
//! macro, with the optimization level of that crate.

/// Defines `APIS`, the [`Api`](crate::definition::Api) of each row. The name of the subject comes
/// first. A row has these columns:
///
/// | column | contents |
/// |---|---|
/// | request | the type of the request |
/// | key | its API key |
/// | versions | the versions that are served, and perhaps a lower one that ApiVersions reports |
/// | roles | `Broker`, `Controller`, `Both`, or `Forwarded` if brokers pass it to the controller |
/// | mode | nothing, `repeatable`, `pipelined` or `pipelined_if_small` |
/// | handlers | one handler, or that of the broker and then that of the controller |
///
/// A forwarded API with one handler names that of the controller.
#[macro_export]
macro_rules! apis {
    ($subject:ident: $($request:ident $key:literal
       [$min:literal ..= $max:literal $(, listed from $advertised:literal)?]
       $roles:ident $($mode:ident)?; $($handler:path),+;)+) => {
        /// The APIs of this subject.
        pub static APIS: &[$crate::definition::Api] = &[$($crate::definition::Api {
            key: $key,
            request_type: stringify!($request),
            min: $min,
            max: $max,
            advertised_min: apis!(@advertised_min $min $(, $advertised)?),
            pipelining: apis!(@pipelining $($mode)?),
            is_repeatable: apis!(@is_repeatable $($mode)?),
            is_flexible: $crate::definition::is_flexible::<$request>,
            handlers: apis!(@handlers $request, $roles, $($handler),+),
            refuse: $crate::serve::encode_refusal::<$subject, $request>,
        }),+];

        $(apis!(@typed $subject, $request, $roles, $($handler),+);)+
    };

    // The remaining rules are internal. `@handlers` builds the `Handlers` of a row.
    (@handlers $request:ident, Controller, $handler:path) => {
        $crate::definition::Handlers {
            broker: None,
            controller: apis!(@serve $handler),
            is_forwarded: false,
        }
    };
    (@handlers $request:ident, $roles:ident, $($handler:path),+) => {
        $crate::definition::Handlers {
            broker: apis!(@serve apis!(@on_broker $request, $roles, $($handler),+)),
            controller: apis!(@on_controller $roles, $($handler),+),
            is_forwarded: apis!(@is_forwarded $roles),
        }
    };

    // `@on_broker` and `@on_controller` select the handler for each role.
    (@on_broker $request:ident, Forwarded, $controller:path) => {
        $crate::forward::forward::<$request>
    };
    (@on_broker $request:ident, $roles:ident, $handler:path $(, $controller:path)?) => {
        $handler
    };

    (@on_controller Broker, $broker:path) => { None };
    (@on_controller $roles:ident, $broker:path, $handler:path) => { apis!(@serve $handler) };
    (@on_controller $roles:ident, $handler:path) => { apis!(@serve $handler) };

    // `@serve` wraps a handler in the code that decodes its request and encodes its response.
    (@serve $handler:expr) => {
        Some(|context, call| Box::pin($crate::serve::handle_request(context, call, $handler)))
    };

    // `@typed` implements `BrokerRequest`, through which injected faults call a broker's handler.
    (@typed $subject:ident, $request:ident, Controller, $handler:path) => {};
    (@typed $subject:ident, $request:ident, $($rest:tt)+) => {
        impl $crate::serve::BrokerRequest<$subject> for $request {
            fn decode_body(call: &$crate::serve::ReceivedRequest, version: i16) -> Option<Self> {
                kafka_protocol::protocol::Decodable::decode(&mut call.body.clone(), version).ok()
            }

            fn handle(
                context: $crate::context::RequestContext,
                request: std::sync::Arc<Self>,
            ) -> $crate::serve::Handling<Self::Response> {
                Box::pin(apis!(@on_broker $request, $($rest)+)(context.into(), request))
            }

            fn boxed(response: Self::Response) -> $crate::boxed_response::BoxedResponse {
                $crate::boxed_response::BoxedResponse(Box::new(response))
            }
        }
    };

    (@is_forwarded Forwarded) => { true };
    (@is_forwarded $roles:ident) => { false };

    (@advertised_min $min:literal) => { $min };
    (@advertised_min $min:literal, $advertised:literal) => { $advertised };

    (@is_repeatable repeatable) => { true };
    (@is_repeatable $($mode:ident)?) => { false };

    (@pipelining $(repeatable)?) => { $crate::definition::Pipelining::Never };
    (@pipelining pipelined_if_small) => { $crate::definition::Pipelining::IfSmall };
    (@pipelining pipelined) => { $crate::definition::Pipelining::Always };
}
