"""The multiprocess server and its interprocess communication."""
