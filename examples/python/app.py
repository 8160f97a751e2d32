"""Provides and reads a service in a FastAPI application: uvicorn app:app"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime

from fastapi import FastAPI, Request
from pydantic import BaseModel, Field

import trunkline


class Query(BaseModel):
    symbol: str = Field(min_length=1)


class Quote(BaseModel):
    symbol: str
    at: datetime


async def quotes(query: Query) -> AsyncIterator[Quote]:
    while True:
        yield Quote(symbol=query.symbol, at=datetime.now(UTC))
        await asyncio.sleep(1)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, trunkline.Client]]:
    async with trunkline.connect("tcp://127.0.0.1:7400") as client:
        client.provide(1004)(quotes)
        yield {"client": client}
        await client.stop()


app = FastAPI(lifespan=lifespan)


@app.get("/quotes/{symbol}")
async def quote(symbol: str, request: Request) -> Quote:
    client: trunkline.Client = request.state.client
    async with client.subscribe(1004, Query(symbol=symbol)) as stream:
        return (await stream.receive(timeout=30)).json(Quote)
