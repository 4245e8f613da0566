"""A FastAPI shop with durable carts, background jobs and a cron task on one leader. See README.md."""
