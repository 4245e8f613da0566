"""Tests of groups, routers, pools and topics."""
