"""The rules that hold on every route from a caller to an app's store.

A *route* is a caller, a store, and the spelling of the call: `job.get_sync(id)`, or `await job.get(id)` on Trio or
asyncio. A test states one rule, and takes the `route` fixture, which repeats it on all routes::

    def test_a_scheduled_job_can_be_cancelled(route):
        id = route.idle.options(delay=60).enqueue("a")  # The route's caller makes this call.
        assert route.idle.cancel(id)
        assert route.shop.idle.get_sync(id).state == "cancelled"  # The test makes this one.

* `_shop.py` has the app, and makes a call in each spelling. `_routes.py` takes a call to its caller.
* `_workflows.py` has the entity and the jobs of the programs in which time passes.
* `_differences.py` lists where a route may break a rule. Tests assert those results, through `route.expected` and
  `route.expecting`. `docs/howto/test-jobs-and-entities.md` describes them too.
* `@on(...)` limits a rule to the routes on which it has a meaning.
* Tests share their workers, so the fixture cancels their jobs at the end, and `route.counter()` has a new key.
* `make test` runs one spelling for each caller and store. Use only the public API.
"""
