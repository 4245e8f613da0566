"""Methods as messages: `@method` defines a message class and its handler at once. Begin with `_decorator`.

Design: On its class, such a method *is* an ordinary message class, which `_message_class` derives from its signature.
So refs, mailboxes, routers, nodes and stores need no code for it, and actors without methods pay nothing. `_handlers`
adds a handler that passes the message's fields to the function. `_ref_errors` explains a method call on a ref.

Rejected:

- A proxy, as in `await counter.add(5)`. It has no place for `timeout=` or `request_id=`, and a call through it is not a
  value that a timer, a reminder or a topic could take.
- `ref.ask(Counter.add, 5)`. Every function that takes a message would need a second signature, without keywords.
- Passing every exception to the caller. Converting a handler to a method would silently disable its supervision.
"""
