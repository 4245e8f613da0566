"""The HTTP server for health probes, metrics and the dashboard.

`HttpServer` serves one request per connection, with limits on size, time and concurrency. `HttpExchange` parses it
without I/O. `HttpRoutes` serves simple handlers, and `HttpSite` adds files, WebSockets and browser security checks.
"""
