"""Runs PrivacyMatcher and PrivacyExtractor of the module in PYTHONPATH on random texts.

Arguments: seed, number of texts. Prints one JSON line of [input, result] pairs per text.
"""

import json
import random
import sys

import oracle

oracle.stand_in_for_openviking()
import ragfs_python  # noqa: E402

NAMES = """password token api_key api-key x_secret secret_key authorization Authorization proxy-authorization user
key sk ak accessKeyId DB_PASSWORD dbPassword --password --token --api-key -u --user --oauth2-bearer""".split()
NAMES += ["api key", "secret key"]
SECRETS = """sk-aaaaaaaaaaaaaaaa sk-aaaaaaaaaaaaaaaaaaaaaaaa ghp_aaaaaaaaaaaaaaaa AKIAAAAAAAAAAAAAAAAA
AKLTaaaaaaaaaaaaaaaa Bearer bearer Basic a b ab 1 null a:b \u4e2d \u00e9 $X ${X} <x> {{ov_privacy:x}}""".split()
PUNCTUATION = list(" " * 12 + "\n\n\t=====::::'\"'\"`-*_[]{}()<>,;|\\/.&$\uff1a\uff0c")
PARTS = NAMES + SECRETS + PUNCTUATION
REFERENCES = {"secret": ["R1"], "secretary": ["R2"], "cret": ["R3"], "two": ["B", "A", "B"], "\u4e2d\u6587": ["U"],
              "aa": ["AA"], "aab": ["AAB"], "ary x": ["T"], ".*": ["dots"], "\\E|": ["E"]}


def outcome(call, *arguments):
    try:
        return call(*arguments)
    except Exception as error:  # noqa: BLE001: an exception is a result too
        return f"{type(error).__name__}: {error}"


rng = random.Random(int(sys.argv[1]))
extractor = ragfs_python.PrivacyExtractor()
matcher = ragfs_python.PrivacyMatcher(REFERENCES)
for number in range(int(sys.argv[2])):
    text = "".join(rng.choices(PARTS, k=rng.randint(1, 12)))
    prose = "".join(rng.choices([*REFERENCES, *"abcrety. \u4e2d\\"], k=rng.randint(0, 9)))
    name = "".join(rng.choices([*NAMES, "_", "-", "x", "aws", "root", "Token", "\u212a"], k=rng.randint(1, 4)))
    print(json.dumps([
        [text, outcome(extractor.extract, text)], [name, outcome(extractor.extract, "x", name)],
        [prose, outcome(matcher.sanitize, prose)], [prose, outcome(matcher.sanitize_limited, prose, number % 4)],
        [prose, outcome(matcher.find_limited, prose, number % 4, 20)]]))
