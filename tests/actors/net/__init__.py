"""Tests of `actors.net`."""
