"""The LRU cache."""

from storage.cache import Cache


def test_values_that_are_read_or_stored_again_are_not_evicted_as_unused() -> None:
    cache: Cache[str, int] = Cache(100)
    for key in ("read", "stored", "unused"):
        cache.put(key, 1, 10)
    cache.evict_unused()
    cache.get("read")
    cache.put("stored", 2, 20)
    cache.evict_unused()
    assert (cache.get("read"), cache.get("stored"), cache.get("unused"), cache.cost) == (1, 2, None, 30)
