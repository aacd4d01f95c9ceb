"""The code in docs/develop/applications.md is the code that test_examples.py runs."""

import re

from clients_rig import EXAMPLES, ROOT

GUIDE = (ROOT / "docs/develop/applications.md").read_text()
BLOCKS = re.findall(r"^```(\w*)\n(.*?)^```$", GUIDE, re.MULTILINE | re.DOTALL)
FILES = {"go": "go/*.go", "python": "python/*.py", "js": "javascript/*.js", "yaml": "*.yaml", "": "*.conf"}
MAIN_PROGRAMS = {"main.go", "bookshop.py", "bookshop.js"}
FIRST_FUNCTION = re.compile(r"^(func |async def |/\*\* @param|export )", re.MULTILINE)


def test_every_block_is_part_of_an_example() -> None:
    assert {language for language, _ in BLOCKS} == {*FILES, "sh"}
    for language, block in BLOCKS:
        if language != "sh":
            assert any(block in file.read_text() for file in EXAMPLES.glob(FILES[language])), block


def test_every_example_is_shown_from_its_first_function_to_its_end() -> None:
    for language in ["go", "python", "js"]:
        for file in EXAMPLES.glob(FILES[language]):
            if file.name not in MAIN_PROGRAMS:
                source = file.read_text()
                start = FIRST_FUNCTION.search(source)
                assert start and (language, source[start.start() :]) in BLOCKS, file
