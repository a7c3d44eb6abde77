//! Draws commands from a seed. Their arguments are sometimes invalid.
//!
//! No reply depends on when a command runs: every deadline is either in the past or years ahead.

/// The name and the arguments of a command.
pub(crate) type Words = Vec<String>;

/// Absolute deadlines start at this Unix time in seconds, which no relative deadline reaches.
pub(crate) const ABSOLUTE_SECONDS: u64 = 4_000_000_000;

/// The commands that are drawn. A repeated name is drawn more often.
pub(crate) const NAMES: &str = "\
    GET GET SET SET SET SET SET MGET MSET STRLEN SETEX PSETEX SETNX GETEX GETDEL GETSET \
    DEL UNLINK EXISTS TOUCH TYPE KEYS INCR INCR DECR INCRBY DECRBY \
    EXPIRE PEXPIRE EXPIREAT PEXPIREAT PERSIST TTL PTTL EXPIRETIME PEXPIRETIME PEXPIRETIME \
    SADD SADD SADD SREM SMEMBERS SISMEMBER SMISMEMBER SCARD SSCAN \
    HSET HSET HMSET HSETNX HGET HMGET HGETALL HDEL HEXISTS HINCRBY HINCRBY HKEYS HVALS HLEN HSCAN \
    PING ECHO SELECT CLIENT NONSENSE";

// A key starts with a letter for the type that it usually holds: `v` for strings, `n` for counters,
// `s` for sets and `h` for hashes. A repeated letter is drawn more often.
const ANY: &str = "v n s h";
const STRINGS: &str = "v v v v v v n s h";
const COUNTERS: &str = "n n n n v v s h";
const SETS: &str = "s s s s s s v n h";
const HASHES: &str = "h h h h h h v n s";

/// A source of commands.
pub(crate) struct Generator {
    /// The state of splitmix64.
    state: u64,
    /// Ends every key, so that two runs use different keys.
    suffix: String,
    /// The number of relative deadlines so far.
    deadlines: u64,
}

impl Generator {
    pub(crate) fn new(seed: u64, suffix: String) -> Self {
        Self {
            state: seed,
            suffix,
            deadlines: 0,
        }
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.state = self.state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.state;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (z ^ (z >> 31)) % bound
    }

    /// Returns one command, or now and then a block from `MULTI` to `EXEC` or `DISCARD`.
    pub(crate) fn commands(&mut self) -> Vec<Words> {
        if self.below(16) > 0 {
            return vec![self.command()];
        }
        // Half of the blocks use one key for most commands, as applications do.
        let key = (self.below(2) == 0).then(|| self.key(ANY));
        let mut block = vec![vec!["MULTI".to_owned()]];
        for _ in 0..self.below(7) {
            let mut words = self.command();
            if let (Some(key), Some(first)) = (&key, words.get_mut(1))
                && first.ends_with(&self.suffix)
            {
                first.clone_from(key);
            }
            // Redis checks a subcommand's arguments when it queues them, and replicad at `EXEC`.
            if words[0] == "CLIENT" {
                words = ["CLIENT", "GETNAME"].map(str::to_owned).into();
            }
            // These commands run alone, so replicad refuses a key on both sides of them.
            if block.len() == 1 || !["KEYS", "SELECT"].contains(&words[0].as_str()) {
                block.push(words);
            }
        }
        block.push(vec![self.pick("EXEC EXEC EXEC EXEC EXEC DISCARD")]);
        block
    }

    fn command(&mut self) -> Words {
        let name = self.pick(NAMES);
        let arguments = (self.string_arguments(&name))
            .or_else(|| self.key_arguments(&name))
            .or_else(|| self.collection_arguments(&name))
            .unwrap_or_else(|| self.connection_arguments(&name));
        let mut words = [vec![name], arguments].concat();
        match self.below(60) {
            // Redis checks the options of a scan only if the key has the right type.
            _ if words[0].ends_with("SCAN") => {}
            0 if words.len() > 1 => drop(words.pop()),
            1 => words.push(format!("v1{}", self.suffix)),
            _ => {}
        }
        words
    }

    fn string_arguments(&mut self, name: &str) -> Option<Words> {
        Some(match name {
            "GET" | "STRLEN" | "GETDEL" => vec![self.key(ANY)],
            "SETNX" | "GETSET" => vec![self.key(STRINGS), self.value()],
            "SETEX" => vec![self.key(STRINGS), self.time("EX"), self.value()],
            "PSETEX" => vec![self.key(STRINGS), self.time("PX"), self.value()],
            "SET" => {
                let mut words = vec![self.key(STRINGS), self.value()];
                words.extend(self.options("NX XX GET GET KEEPTTL EX PX EXAT PXAT", 4));
                words
            }
            "GETEX" => {
                let mut options = self.options("PERSIST EX PX EXAT PXAT", 2);
                // Redis checks the time only if the key holds a string.
                let is_invalid = |time: &String| !time.parse::<u64>().is_ok_and(|time| time > 0);
                if options.get(1).is_some_and(is_invalid) {
                    options.clear();
                }
                [vec![self.key(STRINGS)], options].concat()
            }
            "MSET" => self.several(|it| vec![it.key(STRINGS), it.value()]),
            "INCR" | "DECR" => vec![self.key(COUNTERS)],
            "INCRBY" | "DECRBY" => vec![self.key(COUNTERS), self.increment()],
            _ => return None,
        })
    }

    fn key_arguments(&mut self, name: &str) -> Option<Words> {
        let unit = match name {
            "EXPIRE" => "EX",
            "PEXPIRE" => "PX",
            "EXPIREAT" => "EXAT",
            "PEXPIREAT" => "PXAT",
            "TYPE" | "PERSIST" | "TTL" | "PTTL" | "EXPIRETIME" | "PEXPIRETIME" => {
                return Some(vec![self.key(ANY)]);
            }
            "MGET" | "DEL" | "UNLINK" | "EXISTS" | "TOUCH" => {
                return Some(self.several(|it| vec![it.key(ANY)]));
            }
            "KEYS" => return Some(vec![self.pick("* h* [sv][0-2]:* ?1:* none")]),
            _ => return None,
        };
        let words = vec![self.key(ANY), self.time(unit)];
        Some([words, self.options("NX XX GT LT", 3)].concat())
    }

    fn collection_arguments(&mut self, name: &str) -> Option<Words> {
        let rest = match name {
            "SCARD" | "SMEMBERS" | "HGETALL" | "HKEYS" | "HVALS" | "HLEN" => Vec::new(),
            "SISMEMBER" | "HGET" | "HEXISTS" => vec![self.member()],
            "SADD" | "SREM" | "SMISMEMBER" | "HMGET" | "HDEL" => {
                self.several(|it| vec![it.member()])
            }
            "HSET" | "HMSET" => self.several(|it| vec![it.member(), it.value()]),
            "HSETNX" => vec![self.member(), self.value()],
            "HINCRBY" => vec![self.member(), self.increment()],
            // The whole collection fits into this page.
            "SSCAN" | "HSCAN" => {
                let pattern = self.pick("* 1* [2-5]");
                ["0", "COUNT", "100", "MATCH", &pattern]
                    .map(str::to_owned)
                    .into()
            }
            _ => return None,
        };
        let key = self.key(if name.starts_with('H') { HASHES } else { SETS });
        Some([vec![key], rest].concat())
    }

    fn connection_arguments(&mut self, name: &str) -> Words {
        match name {
            "ECHO" => vec![self.value()],
            "SELECT" => vec!["0".to_owned()],
            "CLIENT" => match self.below(6) {
                0 => vec!["SETNAME".to_owned(), self.pick("ada ben")],
                1 => vec!["SETNAME".to_owned(), "a b".to_owned()],
                _ => vec!["GETNAME".to_owned()],
            },
            _ => Vec::new(),
        }
    }

    /// Returns fewer than `bound` options, which may contradict each other.
    fn options(&mut self, names: &str, bound: u64) -> Words {
        let mut words = Words::new();
        for _ in 0..self.below(bound) {
            let name = self.pick(names);
            if !words.contains(&name) {
                let has_time = name.starts_with("EX") || name.starts_with("PX");
                let time = has_time.then(|| self.time(&name));
                words.extend([name].into_iter().chain(time));
            }
        }
        words
    }

    /// Returns a time in the unit of an option of `SET`.
    fn time(&mut self, unit: &str) -> String {
        let is_absolute = unit.ends_with("AT");
        let ms = match (self.below(12), is_absolute) {
            (0, _) => return self.pick("0 -1 x 1.5"),
            (1, true) => 1_000,
            (_, true) => 1_000 * ABSOLUTE_SECONDS + 250 * self.below(20),
            (_, false) => {
                // `GT` and `LT` must not compare two deadlines that differ only by elapsed time.
                self.deadlines += 1;
                1_000 * (10_000_000 * (1 + self.below(20)) + self.deadlines)
            }
        };
        (if unit.starts_with('P') {
            ms
        } else {
            ms / 1_000
        })
        .to_string()
    }

    fn several(&mut self, mut draw: impl FnMut(&mut Self) -> Words) -> Words {
        (0..=self.below(4)).flat_map(|_| draw(self)).collect()
    }

    fn pick(&mut self, words: &str) -> String {
        let words: Vec<&str> = words.split(' ').collect();
        words[self.below(words.len() as u64) as usize].to_owned()
    }

    fn key(&mut self, kinds: &str) -> String {
        format!("{}{}{}", self.pick(kinds), self.below(5), self.suffix)
    }

    fn member(&mut self) -> String {
        self.below(12).to_string()
    }

    fn increment(&mut self) -> String {
        match self.below(20) {
            0 => String::new(),
            _ => self.pick("1 -1 17 -100000 1 -1 0 x 1.5 99999999999999999999"),
        }
    }

    /// Returns a value, which is an integer about half of the time.
    fn value(&mut self) -> String {
        let length = (self.below(2) * self.below(40)) as usize;
        "vx \r\n é".chars().cycle().take(length).collect::<String>() + &self.below(100).to_string()
    }
}
