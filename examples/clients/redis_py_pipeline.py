"""redis-py's `pipeline()`, which wraps its commands in MULTI and EXEC, while a node is killed.

replicad applies such a block atomically for each key, but not across keys.
"""

from concurrent.futures import ThreadPoolExecutor

import redis

from support import PORT, kill_node, wait_until

HOUR = 3600
WORKERS = 3
ROUNDS = 20

client = redis.Redis(port=PORT)


def replies_arrive_in_order() -> None:
    client.delete("pipe:text", "pipe:user", "pipe:tags", "pipe:hits")
    pipeline = client.pipeline()
    pipeline.set("pipe:text", "5", ex=HOUR)
    pipeline.incr("pipe:text")
    pipeline.hset("pipe:user", mapping={"name": "Ada", "visits": 1})
    pipeline.hincrby("pipe:user", "visits", 2)
    pipeline.sadd("pipe:tags", "x", "y")
    pipeline.srem("pipe:tags", "x")
    pipeline.incr("pipe:hits")
    pipeline.get("pipe:text")
    pipeline.hgetall("pipe:user")
    pipeline.smembers("pipe:tags")
    user = {b"name": b"Ada", b"visits": b"3"}
    assert pipeline.execute() == [True, 6, 2, 3, 2, 1, 1, b"6", user, {b"y"}]

    for key in ("pipe:user", "pipe:tags", "pipe:hits"):
        pipeline.expire(key, HOUR)
    assert pipeline.execute() == [True, True, True]
    for key in ("pipe:text", "pipe:user", "pipe:tags", "pipe:hits"):
        pipeline.ttl(key)
    left = pipeline.execute()
    assert all(0 < seconds <= HOUR for seconds in left), left


def errors_behave_as_in_redis() -> None:
    # A command that fails when it runs does not stop the others.
    pipeline = client.pipeline()
    pipeline.set("pipe:a", "1")
    pipeline.sadd("pipe:a", "x")
    pipeline.get("pipe:a")
    written, error, value = pipeline.execute(raise_on_error=False)
    assert (written, value) == (True, b"1")
    assert isinstance(error, redis.ResponseError) and "WRONGTYPE" in str(error), error

    # A command that is refused when it is queued discards the whole block.
    pipeline.set("pipe:a", "2")
    pipeline.sadd("pipe:tags")
    try:
        pipeline.execute()
    except redis.ResponseError as refusal:
        assert "wrong number of arguments" in str(refusal), refusal
    else:
        raise AssertionError("the block was executed")
    assert client.get("pipe:a") == b"1"


def rate_limit_window_expires() -> None:
    pipeline = client.pipeline()
    pipeline.incr("pipe:window")
    pipeline.expire("pipe:window", 1)
    assert pipeline.execute() == [1, True]
    wait_until("the window expires", lambda: not client.exists("pipe:window"))


def transfer(worker: int) -> None:
    """Moves units between two fields of one hash. Worker 0 kills the node halfway through."""
    for number in range(ROUNDS):
        if (worker, number) == (0, ROUNDS // 2):
            kill_node()
        pipeline = client.pipeline()
        pipeline.hincrby("pipe:account", "from", -1)
        pipeline.hincrby("pipe:account", "to", 1)
        pipeline.expire("pipe:account", HOUR)
        source, target, has_deadline = pipeline.execute()
        assert (source + target, has_deadline) == (0, True), "the block is atomic for its key"


def use_pipelines() -> None:
    replies_arrive_in_order()
    errors_behave_as_in_redis()
    rate_limit_window_expires()


def main() -> None:
    use_pipelines()
    client.delete("pipe:account")
    with ThreadPoolExecutor(WORKERS) as threads:
        list(threads.map(transfer, range(WORKERS)))
    assert client.hget("pipe:account", "to") == str(WORKERS * ROUNDS).encode()
    use_pipelines()
    print(f"redis-py {redis.__version__}, pipeline(): all answers are right")


if __name__ == "__main__":
    main()
