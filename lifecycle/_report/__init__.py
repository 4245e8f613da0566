"""The shutdown report and its text and JSON formats.

A report is an immutable tree in which every task is counted once. Lists are bounded, but totals are exact. Trees can be
thousands of levels deep, so no code here recurses.
"""
