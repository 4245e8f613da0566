"""Run a Django task that a fixture has stored."""

import trio


def finish(task, id):
    """Run the app of the task's backend until the call `id` has finished, and return its `TaskResult`."""

    async def serve():
        async with task.get_backend().app.open():
            while not (result := await trio.to_thread.run_sync(task.get_result, id)).is_finished:  # noqa: ASYNC110
                await trio.sleep(0.05)
        return result

    return trio.run(serve)
