"""Django's Redis cache backend and cache sessions, before and after a node is killed.

`cache.clear()` sends FLUSHDB, so this example deletes every key of the cluster.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import django
import redis
from django.conf import settings
from django.core.cache import cache
from django.http import HttpRequest, HttpResponse
from django.test import Client
from django.urls import path

from support import PORT, kill_node, wait_until

HOUR = 3600

settings.configure(
    # These two settings are all that an application needs.
    CACHES={
        "default": {
            "BACKEND": "django.core.cache.backends.redis.RedisCache",
            "LOCATION": f"redis://127.0.0.1:{PORT}",
        }
    },
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    ALLOWED_HOSTS=["testserver"],
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="only for this example",
)
django.setup()

# The cache API cannot read a timeout back.
server = redis.Redis(port=PORT)


def assert_timeout(key: str, seconds: float | None) -> None:
    """Checks the timeout with which a key was last written."""
    left = server.ttl(cache.make_key(key))
    assert isinstance(left, int)
    assert left == -1 if seconds is None else seconds // 2 < left <= seconds, (key, left)


def assert_missing(call: Callable[[str], object]) -> None:
    """Checks that a method refuses a key that does not exist."""
    try:
        call("missing")
    except ValueError:
        return
    raise AssertionError(f"{call} accepted a missing key")


def single_keys() -> None:
    assert cache.get("user") is None
    assert cache.get("user", "fallback") == "fallback"
    assert cache.add("user", {"name": "Ada"})
    assert not cache.add("user", {"name": "Ben"})
    assert cache.get("user") == {"name": "Ada"}
    assert_timeout("user", cache.default_timeout)
    cache.set("user", ["Cy", b"\xff"])
    assert cache.get("user") == ["Cy", b"\xff"]
    assert cache.has_key("user") and "user" in cache
    assert cache.delete("user")
    assert not cache.delete("user")
    assert not cache.has_key("user")
    assert cache.add("user", None), "a deleted key can be added again"
    assert cache.get("user", "fallback") is None

    assert cache.get_or_set("lazy", lambda: "computed", HOUR) == "computed"
    assert cache.get_or_set("lazy", "ignored") == "computed"
    assert_timeout("lazy", HOUR)


def many_keys() -> None:
    rows = {f"row{n}": n * "x" for n in range(20)}
    for timeout in (HOUR, None):
        assert cache.set_many(rows, timeout) == []
        assert cache.get_many([*rows, "missing"]) == rows
        for key in rows:
            assert_timeout(key, timeout)
    cache.delete_many([*list(rows)[1:], "missing"])
    assert cache.get_many(rows) == {"row0": ""}


def numbers() -> None:
    cache.set("hits", 10, HOUR)
    assert cache.incr("hits") == 11
    assert cache.incr("hits", 31) == 42
    assert cache.decr("hits") == 41
    assert cache.decr("hits", 50) == -9
    assert cache.get("hits") == -9
    assert_timeout("hits", HOUR)
    assert_missing(cache.incr)
    assert_missing(cache.decr)

    with ThreadPoolExecutor(4) as threads:
        assert sum(threads.map(lambda n: cache.add("lock", n), range(8))) == 1
        assert sorted(threads.map(cache.incr, 20 * ["hits"])) == list(range(-8, 12))


def versions() -> None:
    cache.set("page", "text")
    assert cache.incr_version("page") == 2
    assert (cache.get("page"), cache.get("page", version=2)) == (None, "text")
    assert cache.decr_version("page", version=2) == 1
    assert (cache.get("page"), cache.get("page", version=2)) == ("text", None)
    assert_missing(cache.incr_version)
    assert_missing(cache.decr_version)


def timeouts() -> None:
    cache.set("kept", 1, None)
    assert_timeout("kept", None)
    assert cache.touch("kept", HOUR)
    assert_timeout("kept", HOUR)
    assert cache.touch("kept")
    assert_timeout("kept", cache.default_timeout)
    assert cache.touch("kept", None)
    assert_timeout("kept", None)
    assert not cache.touch("missing")

    # A timeout of 0 expires a key at once.
    cache.set_many({"set": 1, "many": 1, "touched": 1})
    cache.set("set", 2, 0)
    cache.set_many({"many": 2}, 0)
    assert cache.touch("touched", 0)
    assert cache.add("added", 2, 0)
    keys = ["set", "many", "touched", "added"]
    assert cache.get_many(keys) == {}

    cache.set("rewritten", "old", 1)
    cache.set("rewritten", "new", None)
    cache.set("set", 3, 1)
    cache.set_many({"many": 3}, 1)
    cache.set("touched", 3, None)
    assert cache.touch("touched", 1)
    assert cache.add("added", 3, 1)
    wait_until("the keys expire", lambda: cache.get_many(keys) == {})
    assert cache.get_many(["kept", "rewritten"]) == {"kept": 1, "rewritten": "new"}
    assert cache.add("added", 4), "an expired key can be added again"


async def asynchronous() -> None:
    assert await cache.aadd("a", 1)
    assert not await cache.aadd("a", 2)
    await cache.aset("a", 10)
    assert await cache.aincr("a", 5) == 15
    assert await cache.adecr("a") == 14
    assert await cache.atouch("a", HOUR)
    assert_timeout("a", HOUR)
    assert await cache.aincr_version("a") == 2
    assert await cache.adecr_version("a", version=2) == 1
    assert await cache.aget("a") == 14
    assert await cache.aget_or_set("b", "first") == "first"
    assert await cache.aset_many({"c": 3, "d": 4}) == []
    await cache.adelete_many(["a", "c"])
    assert await cache.aget_many("abcd") == {"b": "first", "d": 4}
    assert await cache.adelete("b")
    assert not await cache.ahas_key("b")
    await cache.aclose()
    assert await cache.ahas_key("d")
    await cache.aclear()
    assert not await cache.ahas_key("d")


def log_in(request: HttpRequest, name: str) -> HttpResponse:
    request.session.cycle_key()
    request.session["name"] = name
    if "seconds" in request.GET:
        request.session.set_expiry(int(request.GET["seconds"]))
    return HttpResponse()


def visit(request: HttpRequest) -> HttpResponse:
    if "name" not in request.session:
        return HttpResponse("anonymous")
    request.session["visits"] = request.session.get("visits", 0) + 1
    return HttpResponse(f"{request.session['name']} {request.session['visits']}")


def show_name(request: HttpRequest) -> HttpResponse:
    """Reads the session without saving it, which would renew its timeout."""
    return HttpResponse(request.session.get("name", "anonymous"))


def log_out(request: HttpRequest) -> HttpResponse:
    request.session.flush()
    return HttpResponse()


urlpatterns = [
    path("login/<name>", log_in),
    path("visit", visit),
    path("name", show_name),
    path("logout", log_out),
]


def page(browser: Client, url: str) -> str:
    response = browser.get(url)
    assert response.status_code == 200, response
    return response.content.decode()


def sessions() -> None:
    ada, ben, replay = Client(), Client(), Client()
    assert page(ada, "/visit") == "anonymous"
    page(ada, "/login/ada")
    assert [page(ada, "/visit") for _ in range(3)] == ["ada 1", "ada 2", "ada 3"]
    cookie = ada.cookies[settings.SESSION_COOKIE_NAME].value
    assert_timeout(f"django.contrib.sessions.cache{cookie}", settings.SESSION_COOKIE_AGE)

    # The test client keeps sending an expired cookie, so only the store can end this session.
    page(ben, "/login/ben?seconds=1")
    wait_until("the session expires", lambda: page(ben, "/name") == "anonymous")

    replay.cookies[settings.SESSION_COOKIE_NAME] = cookie
    assert page(replay, "/name") == "ada"
    page(ada, "/logout")
    assert page(replay, "/name") == "anonymous", "logging out deletes the stored session"


def use_every_method() -> None:
    cache.clear()
    single_keys()
    many_keys()
    numbers()
    versions()
    timeouts()
    sessions()
    cache.close()
    assert cache.get("kept") == 1
    cache.clear()
    assert cache.get_many(["kept", "hits", "page", "row0"]) == {}
    asyncio.run(asynchronous())


def main() -> None:
    use_every_method()
    browser = Client()
    page(browser, "/login/cy")
    assert page(browser, "/visit") == "cy 1"
    cache.set("survivor", 1, HOUR)

    kill_node()

    assert page(browser, "/visit") == "cy 2"
    assert cache.incr("survivor") == 2
    assert_timeout("survivor", HOUR)
    use_every_method()
    print(f"Django {django.get_version()}: all answers are right")


if __name__ == "__main__":
    main()
