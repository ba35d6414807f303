"""Asks why checkout is slow with the official MCP client, going from answer to answer as a model would.

Usage: ask_by_mcp.py auto|legacy URL

Prints JSON: the protocol's version, the names of the tools, the answer of each call, and a playbook as prompt and as
resource.
"""

import asyncio
import json
import re
import sys

from mcp import Client


def first(pattern: str, answer: str) -> str:
    """The first group of the pattern in an answer."""
    found = re.search(pattern, answer)
    if found is None:
        sys.exit(f"{pattern} is not in: {answer}")
    return found[1]


async def ask(mode: str, url: str) -> dict[str, object]:
    answers: dict[str, str] = {}
    async with Client(url, mode=mode) as client:

        async def call(tool: str, **arguments: str | int) -> str:
            result = await client.call_tool(tool, arguments)
            answers[tool] = result.content[0].text
            if result.is_error:
                sys.exit(f"{tool} failed: {answers[tool]}")
            return answers[tool]

        checkout = '{ resource.service.name = "checkout" }'
        await call("playbook", name="slow")
        await call("why", service="checkout")
        await call("services", service="checkout")
        trace = first(r"trace (\w{32})", await call("search", query=checkout, order="slowest", limit=3))
        await call("saved")
        span = first(r"(?:span|in) (\w{16})", await call("critical_path", trace_id=trace))
        await call("span_details", trace_id=trace, span_id=span)
        await call("trace_outline", trace_id=trace, span_id=span)
        await call("compare", query=checkout, selection="{ kind = server }")
        await call("metrics", query=f"{checkout} | rate()", step="5m")
        await call("service_map", service="checkout")
        await call("attribute_names", query=checkout)
        await call("attribute_values", attribute="resource.service.name")
        await call("llm_sessions", text="refund")
        await call("checkup")
        await call("table", query="checkout p95 by operation")
        await call("llm_usage", by="service")
        wrong = await client.call_tool("search", {"query": "{ status = }"})
        return {
            "version": client.protocol_version,
            "tools": [tool.name for tool in (await client.list_tools()).tools if tool.annotations.read_only_hint],
            "answers": answers,
            "trace": trace,
            "span": span,
            "error": wrong.content[0].text if wrong.is_error else None,
            "prompt": (await client.get_prompt("slow")).messages[0].content.text,
            "resource": (await client.read_resource("vivace://playbooks/slow")).contents[0].text,
        }


if __name__ == "__main__":
    print(json.dumps(asyncio.run(ask(*sys.argv[1:]))))
