"""Tests of the etcd store and its transports."""
