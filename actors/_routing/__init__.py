"""Groups, routers, pools and topics."""
