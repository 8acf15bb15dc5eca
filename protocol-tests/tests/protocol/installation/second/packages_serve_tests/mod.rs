//! The packages for pytest, Node.js, JUnit and Go, each installed from its file outside the checkout.

mod container;
mod java;
mod node;
mod project;
mod python;

mod release {
    mod go;
}
