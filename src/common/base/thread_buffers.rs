//! Buffers that a thread keeps for reuse while it is busy, and frees when it has become idle.

use std::cell::RefCell;

thread_local! {
    static RESETS: RefCell<Vec<fn()>> = const { RefCell::new(Vec::new()) };
}

/// Declares thread-local `RefCell`s that [`free_all`] sets back to their first values.
#[macro_export]
macro_rules! thread_buffers {
    ($($(#[$doc:meta])* static $name:ident: $type:ty = $empty:expr;)+) => {
        thread_local! {$(
            $(#[$doc])*
            static $name: std::cell::RefCell<$type> = {
                $crate::thread_buffers::register(|| $name.set($empty));
                std::cell::RefCell::new($empty)
            };
        )+}
    };
}

#[doc(hidden)]
pub fn register(reset: fn()) {
    RESETS.with_borrow_mut(|all| all.push(reset));
}

/// Frees the buffers of this thread. None of them may be borrowed.
pub fn free_all() {
    RESETS.with_borrow(|all| all.iter().for_each(|reset| reset()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_freed_each_time() {
        thread_buffers! {
            static BUFFER: Vec<u8> = Vec::new();
        }
        for _ in 0..2 {
            BUFFER.with_borrow_mut(|it| it.push(7));
            free_all();
            assert_eq!(BUFFER.with_borrow(Vec::capacity), 0);
        }
    }
}
