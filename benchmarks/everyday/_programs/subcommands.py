"""A command line with about as many subcommands as `tenure` has."""

from argparse import ArgumentParser

if __name__ == "__main__":
    parser = ArgumentParser()
    subparsers = parser.add_subparsers()
    for name in "abcdefghijklmno":
        subparsers.add_parser(name, help=f"run {name}")
    parser.parse_args()
