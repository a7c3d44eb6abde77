//! Last-writer-wins registers with expiry and compare-and-set.
