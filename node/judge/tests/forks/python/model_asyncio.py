import asyncio
async def work(n, queue):
    await asyncio.sleep(0.001 * n)
    await queue.put(n * n)
    return n
async def main():
    queue = asyncio.Queue()
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(work(n, queue)) for n in range(5)]
    print([task.result() for task in tasks], sorted(queue.get_nowait() for _ in range(5)))
    try:
        await asyncio.wait_for(asyncio.sleep(10), 0.01)
    except TimeoutError as error:
        print("timeout", type(error))
    process = await asyncio.create_subprocess_exec("echo", "child", stdout=asyncio.subprocess.PIPE)
    print(await process.communicate(), await asyncio.to_thread(sum, [1, 2]))
asyncio.run(main())
