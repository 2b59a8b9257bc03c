"""The English and Chinese texts of the exchange's rejection messages and remarks, looked up by message code."""
