"""The operations of `tenure entities` and of the dashboard's Entities tab.

They block, use SQL directly and need none of the application's classes. All raise `AdminError` or `InvalidSetting` for
invalid input, and `LeasesError` for an invalid URL or a store failure.
"""
