"""OpenViking's vector server with the route for counting. Version 0.5.2 lacks it, but needs it to import resources."""

from openviking.storage.vectordb.service.api_fastapi import get_collection_or_raise
from openviking.storage.vectordb.service.server_fastapi import app


@app.post("/api/vikingdb/data/aggregate")
async def aggregate(query: dict) -> dict:
    collection = get_collection_or_raise(query["collection_name"], query["project"])
    result = collection.aggregate_data(query["index_name"], filters=query["filter"], **query["agg"])
    return {"code": 0, "data": {"agg": result.agg}}
