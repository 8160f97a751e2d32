"""Provides a table, and follows the changes of the rows that pass a filter."""

import asyncio

import trunkline


async def stock(table: trunkline.ProvidedTable) -> None:
    await table.replace({"apples": {"count": 3}, "pears": {"count": 0}})


async def main() -> None:
    async with trunkline.connect("tcp://127.0.0.1:7400") as client, client.table(1100, filter="body.count > 0") as available:
        client.provide_table(1100)(stock)
        await available.ready(timeout=30)
        async for keys in available.changes():
            if "apples" in keys:
                print(available.status, available.copy())
                break


asyncio.run(main())
