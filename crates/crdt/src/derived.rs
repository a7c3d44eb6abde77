//! Support for the code that the derive macros generate. Not public API.
