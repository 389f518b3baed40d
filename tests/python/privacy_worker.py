"""Runs PrivacyMatcher and PrivacyExtractor of the module in PYTHONPATH on random texts.

Arguments: seed, number of texts. Prints one JSON line of [input, result] pairs per text.
"""

import json
import random
import sys

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

NAMES = (
    """password token api_key api-key x_secret secret_key authorization Authorization proxy-authorization user
key sk ak accessKeyId DB_PASSWORD dbPassword --password --token --api-key -u -U --user --proxy-user --oauth2-bearer
--authorization""".split()
    + ["api key", "secret key"]
)
OPENINGS = [
    "password=",
    "token: ",
    "Authorization: ",
    "Authorization: Bearer ",
    "--token ",
    "--password=",
    "-u ",
    '"api_key": "',
    "Bearer ",
    "--authorization 'Basic ",
]
SECRETS = """sk-aaaaaaaaaaaaaaaa sk-aaaaaaaaaaaaaaaaaaaaaaaa ghp_aaaaaaaaaaaaaaaa AKIAAAAAAAAAAAAAAAAA
AKLTaaaaaaaaaaaaaaaa Bearer bearer Basic a b ab 1 null a:b \u4e2d \u00e9 $X ${X} <x> [a] {{ov_privacy:x}}""".split()
PUNCTUATION = list(" " * 12 + "\n\n\t\r=====::::'\"'\"`-*_[]{}()<>,;|\\/.&$#~+@\uff1a\uff0c\uff1b\u3002")
UNUSUAL = list("\0\x1c\x85\u00a0\u00b2\u0130\u017f\u0301\u203f\u212a\u3000")
# Each text takes its parts from one list. The short lists reach deep into the rules for Markdown and for quoting.
ALPHABETS = [
    NAMES + OPENINGS * 2 + SECRETS + PUNCTUATION + UNUSUAL + ["{{ov_privacy:", "}}", "**", "```", '\\"', "\\\n"],
    [
        "token=",
        "token=",
        "--token ",
        "--token \\\n",
        "a",
        "ab",
        "``",
        "```",
        "````",
        "~~~",
        "**",
        "**",
        *'  \n\n\r\t``*(\\"',
    ],
    [
        "token=",
        "Authorization:",
        "Basic ",
        "Bearer ",
        "--token ",
        "--authorization ",
        "-u",
        "--user",
        "--",
        '\\"',
        "\\\n",
        "${",
        "{{ov_privacy:",
        "}}",
        *'aa:  =""\'\\$}<>[],|-',
    ],
]
FIELDS = ["password", "Authorization", "proxyAuthorization", "comment"]
FIELD_PARTS = ["Bearer ", "Basic\t", "{{ov_privacy:x}}", "$X", "${X}", "<x>", *'a |\n"']
REFERENCES = {
    "secret": ["R1"],
    "secretary": ["R2"],
    "cret": ["R3"],
    "two": ["B", "A", "B"],
    "\u4e2d\u6587": ["U"],
    "aa": ["AA"],
    "aab": ["AAB"],
    "ary x": ["T"],
    ".*": ["dots"],
    "\\E|": ["E"],
    "priv": ["P"],
    "a{": ["O"],
    "}a": ["C"],
}
PROSE = [*REFERENCES, *"abcrety. \u4e2d\\\n{}", *["{{ov_privacy:", "}}"] * 5, "{{ \tov_privacy:"]


def outcome(call, *arguments):
    try:
        return call(*arguments)
    except Exception as error:  # an exception is a result too
        return f"{type(error).__name__}: {error}"


rng = random.Random(int(sys.argv[1]))
extractor = ragfs_python.PrivacyExtractor()
matcher = ragfs_python.PrivacyMatcher(REFERENCES)
for number in range(int(sys.argv[2])):
    text = "".join(rng.choices(ALPHABETS[number % len(ALPHABETS)], k=rng.randint(1, 14)))
    text = text.replace("\\" * 4, "")  # upstream does not recognize an escaped backslash in a JSON string
    prose = "".join(rng.choices(PROSE, k=rng.randint(0, 9)))
    name = "".join(rng.choices([*NAMES, "_", "-", "x", "aws", "root", "Token", *"\u212a\u0130"], k=rng.randint(1, 4)))
    value, field = "".join(rng.choices(FIELD_PARTS, k=rng.randint(0, 3))), rng.choice(FIELDS)
    print(
        json.dumps(
            [
                [text, outcome(extractor.extract, text)],
                [name, outcome(extractor.extract, "x", name)],
                [[field, value], outcome(extractor.extract, value, field)],
                [prose, outcome(matcher.sanitize, prose)],
                [prose, outcome(matcher.sanitize_limited, prose, number % 4)],
                [prose, outcome(matcher.find_limited, prose, number % 4, 40)],
            ]
        )
    )
