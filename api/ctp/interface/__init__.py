"""The binary interface of each CTP version: the order of its methods and the layout of its records."""
