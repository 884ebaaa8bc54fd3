//! Finds out how long each test has taken. Rust's harness does not say so, but it starts tests in the order of their names, each as soon
//! as another one has ended.

use std::time::Duration;

/// The name in a line with which the harness reports the end of a test.
pub(crate) fn ended_test(line: &str) -> Option<&str> {
    let (name, result) = line.strip_prefix("test ")?.split_once(" ... ")?;
    ["ok", "FAILED"].contains(&result).then_some(name)
}

/// `ends` has the tests of one process as they have ended, with the time since its start.
pub(crate) fn of_tests(ends: &[(Duration, String)], threads: usize) -> Vec<(Duration, String)> {
    let mut started = Vec::from_iter(ends);
    // With one thread, tests end in the order of their starts, also in other harnesses.
    if threads > 1 {
        started.sort_by_key(|(_, name)| name);
    }
    let starts = std::iter::repeat_n(Duration::ZERO, threads).chain(ends.iter().map(|(end, _)| *end));
    started.into_iter().zip(starts).map(|((end, name), start)| (end.saturating_sub(start), name.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_starts_when_a_thread_becomes_free() {
        let ends =
            [(1, "test b ... ok"), (4, "test c ... FAILED"), (9, "test a ... ok"), (10, "test d ... ok"), (10, "test e ... ignored")];
        let ends = ends.iter().filter_map(|(second, line)| Some((Duration::from_secs(*second), ended_test(line)?.to_owned())));
        let seconds = |threads| Vec::from_iter(of_tests(&Vec::from_iter(ends.clone()), threads).iter().map(|(took, _)| took.as_secs()));
        assert_eq!([2, 1].map(seconds), [[9, 1, 3, 6], [1, 3, 5, 1]]);
    }
}
